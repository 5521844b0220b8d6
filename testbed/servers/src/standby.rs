//! Operations on a PostgreSQL server in production: replicas and dumps.

use crate::postgres::{PostgresError, PostgresServer};

impl PostgresServer {
    /// Starts a standby that replicates this server. `SELECT pg_promote()` makes it a primary.
    pub fn standby(&self) -> Result<Self, PostgresError> {
        let mut standby = Self::prepare()?;
        let data = standby.data();
        let url = self.url();
        standby.run_to_end("pg_basebackup", |copy| {
            copy.args(["--write-recovery-conf", "--checkpoint=fast", "--no-sync", "--dbname", &url, "-D"])
                .arg(&data)
        })?;
        standby.launch()?;
        Ok(standby)
    }

    /// Dumps a database as SQL text, with `pg_dump`.
    pub fn dump(&self, database: &str) -> Result<Vec<u8>, PostgresError> {
        let url = self.url_of(database);
        self.run_to_end("pg_dump", |dump| dump.args(["--dbname", &url]))
    }

    /// Runs SQL text, such as a dump, in `psql`.
    pub fn restore(&self, database: &str, sql: &[u8]) -> Result<(), PostgresError> {
        let file = tempfile::NamedTempFile::new()?;
        std::fs::write(file.path(), sql)?;
        let input = std::fs::File::open(file.path())?;
        let url = self.url_of(database);
        self.run_to_end("psql", |psql| {
            psql.args(["--quiet", "--no-psqlrc", "--set=ON_ERROR_STOP=1", "--dbname", &url]).stdin(input)
        })
        .map(drop)
    }

    fn url_of(&self, database: &str) -> String {
        self.url().replace("/postgres", &format!("/{database}"))
    }
}
