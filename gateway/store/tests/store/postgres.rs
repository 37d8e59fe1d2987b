//! The PostgreSQL store, against real servers that each test starts.

mod checks;
mod format;
mod limits;
mod logins;
mod needs_mount;
mod table;
mod traps;
mod work;

mod direct {
    use crate::support::{self, postgres::OnPostgres};

    async fn subject() -> OnPostgres {
        OnPostgres::new(support::clock()).await
    }

    oncegate_store::conformance!(subject);
}
