//! A proxy before a real server that lets one kind of command fail.

use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_util::task::AbortOnDropHandle;

/// What happens to a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// The server answers with an error that no client knows.
    Error,
    /// Nothing more reaches the server over this connection.
    Stall,
    Close,
    Delay(Duration),
}

#[derive(Default)]
struct State {
    /// The word by which to know the command, its fault, and how many more times it occurs.
    rule: Option<(&'static str, Fault, u32)>,
    connections: u32,
    faults: u32,
}

pub(super) struct CommandProxy {
    pub(super) port: u16,
    state: Arc<Mutex<State>>,
    _task: AbortOnDropHandle<()>,
}

impl CommandProxy {
    pub(super) async fn start(target: u16) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (port, state) = (listener.local_addr().unwrap().port(), Arc::<Mutex<State>>::default());
        let shared = Arc::clone(&state);
        let task = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                shared.lock().unwrap().connections += 1;
                connections.spawn(relay(client, target, Arc::clone(&shared)));
            }
        });
        Self { port, state, _task: AbortOnDropHandle::new(task) }
    }

    pub(super) fn url(&self) -> String {
        format!("redis://127.0.0.1:{}", self.port)
    }

    /// Lets the next commands fail whose name, first argument or request to join is `word`. Both counts start again.
    pub(super) fn fail(&self, word: &'static str, fault: Fault, times: u32) {
        *self.state.lock().unwrap() = State { rule: Some((word, fault, times)), ..State::default() };
    }

    pub(super) fn heal(&self) {
        self.state.lock().unwrap().rule = None;
    }

    pub(super) fn connections(&self) -> u32 {
        self.state.lock().unwrap().connections
    }

    pub(super) fn faults(&self) -> u32 {
        self.state.lock().unwrap().faults
    }
}

impl State {
    fn fault_for(&mut self, command: &[String]) -> Option<Fault> {
        let (word, fault, times) = self.rule.as_mut()?;
        let request = command.get(4).filter(|_| command[1] == "lh_join");
        command.iter().take(2).chain(request).find(|own| own == word)?;
        *times = times.checked_sub(1)?;
        self.faults += 1;
        Some(*fault)
    }
}

async fn relay(mut client: TcpStream, target: u16, state: Arc<Mutex<State>>) -> io::Result<()> {
    let mut server = TcpStream::connect(("127.0.0.1", target)).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let ((requests, mut to_client), (mut replies, mut to_server)) = (client.split(), server.split());
    let forward = async {
        let mut requests = BufReader::new(requests);
        loop {
            let mut command = read_command(&mut requests).await?;
            let fault = state.lock().unwrap().fault_for(&command);
            match fault {
                // The server makes the error, so that it keeps its place among the replies.
                Some(Fault::Error) => command = vec!["GET".to_owned()],
                Some(Fault::Stall) => {
                    return tokio::io::copy(&mut requests, &mut tokio::io::sink()).await.map(drop);
                }
                Some(Fault::Close) => return Ok(()),
                Some(Fault::Delay(delay)) => tokio::time::sleep(delay).await,
                None => {}
            }
            let words: String = command.iter().map(|word| format!("${}\r\n{word}\r\n", word.len())).collect();
            to_server.write_all(format!("*{}\r\n{words}", command.len()).as_bytes()).await?;
        }
    };
    tokio::select! {
        ended = forward => ended,
        ended = tokio::io::copy(&mut replies, &mut to_client) => ended.map(drop),
    }
}

type Requests<'a> = BufReader<tokio::net::tcp::ReadHalf<'a>>;

async fn read_command(requests: &mut Requests<'_>) -> io::Result<Vec<String>> {
    let mut words = Vec::new();
    for _ in 0..read_len(requests).await? {
        let mut word = vec![0; read_len(requests).await? + 2];
        requests.read_exact(&mut word).await?;
        words.push(String::from_utf8_lossy(&word[..word.len() - 2]).into_owned());
    }
    Ok(words)
}

async fn read_len(requests: &mut Requests<'_>) -> io::Result<usize> {
    let mut line = String::new();
    requests.read_line(&mut line).await?;
    line.trim_start_matches(['*', '$']).trim_end().parse().map_err(io::Error::other)
}
