//! Tests that clients that were given up while servers were down do not keep connecting.

use std::net::Ipv4Addr;
use std::time::Duration;

use leasehold::Client;
use tokio::net::TcpSocket;

#[tokio::test(flavor = "multi_thread")]
async fn three_hundred_leave_nobody_who_connects_later() {
    // Reserve a port on which nobody listens.
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
    let address = socket.local_addr().unwrap();

    let connects = (0..300).map(|_| {
        let connect = Client::builder().endpoints([format!("redis://{address}")]).connect();
        tokio::spawn(tokio::time::timeout(Duration::from_millis(30), connect))
    });
    for connect in connects.collect::<Vec<_>>() {
        assert!(!matches!(connect.await.unwrap(), Ok(Ok(_))), "nobody is there");
    }
    // A remaining client would try again at least every second, forever.
    let server = socket.listen(1024).unwrap();
    let mut came = 0;
    while let Ok(connection) = tokio::time::timeout(Duration::from_secs(1), server.accept()).await {
        drop(connection.unwrap());
        came += 1;
        assert!(came < 1_000, "somebody still connects");
    }
}
