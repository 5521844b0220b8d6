//! Tests whether every payment takes effect exactly once, even if everything around it fails.
//!
//! Several service processes take orders over HTTP, and pay them at a bank that is slow and sometimes charges
//! without answering. Customers hang up and retry. Processes, Redis servers and PostgreSQL are killed, paused
//! and emptied. The database fails over and is restored into a new server. The receiver of events is down for
//! a while, and a new release is rolled out. In the end, the numbers of orders, charges, ledger rows and
//! events must be equal, and customers must have paid what they owe.
//!
//! # Layout
//!
//! - `bank`: the bank, and the receiver of events. `service`: the services under test, with one file for each
//!   protection.
//! - `processes`: starts all processes. `faults`: causes faults. `customers`: place orders.
//! - `totals`: counts and judges the results. Every command below ends with this.
//! - `load`: a run with faults. `ways`: the same run for each protection. `points`: a run for each point at
//!   which a process can end, and for each rule broken on purpose.
//! - `demo`: compares a naive lock with `leasehold-once`. `overhead`: measures the cost of a transaction with
//!   and without `leasehold-once`.
//! - `alerts`: causes each alert of `deploy/prometheus`.
//! - `http`: requests with a timeout.

mod alerts;
mod bank;
mod customers;
mod demo;
mod faults;
mod http;
mod load;
mod overhead;
mod points;
mod processes;
mod service;
mod totals;
mod ways;

use std::process::ExitCode;

use clap::{Parser, Subcommand};

/// Any error of this program. It is printed, and ends the program.
type Error = Box<dyn std::error::Error + Send + Sync>;

#[derive(Debug, Parser)]
#[command(about = "Payments under faults: does every order take effect exactly once?")]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Pays under faults of every kind, and counts
    Run(load::RunArgs),
    /// Pays under the same faults with one protection after the other, and prints who paid twice
    Ways(load::RunArgs),
    /// Ends and stops a process at each step of a payment, and breaks one rule after the other
    Points(points::PointsArgs),
    /// Runs the same orders against a naive lock and against leasehold-once
    Demo(demo::DemoArgs),
    /// Measures what leasehold-once adds to a transaction
    Overhead(overhead::OverheadArgs),
    /// Makes every alert fire, on a real Prometheus that scrapes real services
    Alerts(alerts::AlertsArgs),
    /// One service process
    #[command(hide = true)]
    Service(service::ServiceArgs),
    /// The bank
    #[command(hide = true)]
    Bank(bank::BankArgs),
}

#[tokio::main]
async fn main() -> ExitCode {
    let outcome = match Cli::parse().command {
        Command::Run(args) => load::run(args).await,
        Command::Ways(args) => ways::run(args).await,
        Command::Points(args) => points::run(args).await,
        Command::Demo(args) => demo::run(args).await,
        Command::Overhead(args) => overhead::run(args).await,
        Command::Alerts(args) => alerts::run(args).await,
        Command::Service(args) => service::run(args).await.map(|()| true),
        Command::Bank(args) => bank::run(args).await.map(|()| true),
    };
    match outcome {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("payments: {error}");
            ExitCode::FAILURE
        }
    }
}
