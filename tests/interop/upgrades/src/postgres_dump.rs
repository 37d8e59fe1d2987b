//! Dumps a PostgreSQL store, with its table and function, so that it can be restored at any date.
//!
//! The layout of a row is in `gateway/store/src/postgres/row.rs`.

use oncegate_test_support::postgres::Postgres;

use crate::dump::TIMES;

/// Microseconds since 1970.
const NOW: &str = "(extract(epoch FROM now()) * 1000000)::bigint";
/// The first line, before the time of the dump.
const WRITTEN_AT: &str = "-- written at ";

pub(crate) fn take(server: &Postgres) -> String {
    format!("{WRITTEN_AT}{}\n{}", server.sql(&format!("SELECT {NOW}")), server.dump())
}

/// Fills a database as if the dump had just been made.
pub(crate) async fn restore(server: &Postgres, dump: &str) {
    let written = dump.lines().next().and_then(|line| line.strip_prefix(WRITTEN_AT));
    let age = format!("({NOW} - {})", written.expect("the time of the dump"));
    let move_time = |offset: usize, kinds: &str| {
        let field = format!("FROM {} FOR 8", offset + 1);
        let time = format!("('x' || encode(substring(value {field}), 'hex'))::bit(64)::bigint");
        format!(
            "UPDATE public.oncegate_store SET value = overlay(value PLACING int8send({time} + {age}) {field}) \
             WHERE kind IN ({kinds});"
        )
    };
    let sql = [
        dump.to_owned(),
        TIMES.map(|field| move_time(field.start, "'o', 'r'")).concat(),
        move_time(0, "'m', 'l', 'h'"),
        format!(
            "UPDATE public.oncegate_store SET sweep_minute = sweep_minute + {age} / 60000000 + 1;"
        ),
    ];
    let client = server.connect("postgres").await;
    client.batch_execute(&sql.concat()).await.expect("the dump can be restored");
}
