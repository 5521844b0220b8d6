//! Tests clients that are configured in code, while their process has variables.

use std::time::Duration;

use leasehold::memory::MemoryEndpoints;
use leasehold::{Client, ConfigError, ConnectError, admin};
use leasehold_test_servers::{RedisServers, isolated};

use crate::common;

fn run_with(helper: &str, name: &str, value: &str) {
    let mut child = isolated(std::env::current_exe().unwrap());
    let output = child
        .args(["--exact", "--ignored", &format!("settings::unread::helper::{helper}")])
        .env(name, value)
        .output()
        .unwrap();
    let told = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && told.contains("1 passed"), "{told}");
}

#[test]
fn a_client_without_a_namespace_refuses_to_start_beside_a_variable_with_another() {
    run_with("beside_a_namespace", "LEASEHOLD_NAMESPACE", "lh:pay");
}

#[test]
fn a_client_that_does_not_name_auto_create_takes_it_from_the_variable() {
    run_with("beside_auto_create", "LEASEHOLD_AUTO_CREATE", "on");
}

mod helper {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "a child process of another test"]
    async fn beside_a_namespace() {
        let servers = RedisServers::start().unwrap();
        let builder = common::builder(&servers);
        for namespace in ["lh", "lh:pay"] {
            admin::declare_new(builder.clone().namespace(namespace)).await.unwrap();
            common::connect(builder.clone().namespace(namespace)).await;
        }
        let error = builder.connect().await.unwrap_err();
        assert!(
            matches!(&error, ConnectError::Config(ConfigError::UnreadNamespace { namespace, .. }) if namespace == "lh:pay")
        );
        assert!(error.to_string().contains("\"lh\" keeps the locks"), "{error}");
        Client::builder().memory(&MemoryEndpoints::new(3).unwrap()).connect().await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "a child process of another test"]
    async fn beside_auto_create() {
        let servers = RedisServers::start().unwrap();
        let refusing = common::builder(&servers).auto_create(false).connect_timeout(Duration::from_secs(1));
        refusing.connect().await.unwrap_err();
        common::builder(&servers).connect().await.unwrap();
    }
}
