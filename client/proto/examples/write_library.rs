//! Writes the function library into a file. `make lua` runs this.

use leasehold_proto::server::library::LIBRARY;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    Ok(std::fs::write(std::env::args_os().nth(1).ok_or("name the file")?, LIBRARY)?)
}
