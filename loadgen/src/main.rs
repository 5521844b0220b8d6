//! The command `loadgen`. All of it is in the library.

use std::process::ExitCode;

fn main() -> ExitCode {
    trust_roots();
    loadgen::execute(std::env::args_os())
}

/// Lets rslock and adapters trust the roots that leasehold trusts, for `rediss://` endpoints.
fn trust_roots() {
    if let Some(roots) = std::env::var_os("LEASEHOLD_TLS_CA").filter(|roots| !roots.is_empty()) {
        #[expect(unsafe_code, reason = "the libraries read these roots from the environment alone")]
        // SAFETY: this is the start of `main`, so no other thread reads the environment.
        unsafe {
            std::env::set_var("SSL_CERT_FILE", roots);
        }
    }
}
