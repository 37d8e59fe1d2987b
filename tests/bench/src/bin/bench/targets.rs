//! The performance targets, as ratios to other contenders in the same round, which cancels the
//! machine's speed and load. CPU time matters most, because throughput and latency depend on other
//! processes.

use oncegate_test_support::findings::{Finding, Limit};

use crate::contenders::Contender::{
    self, Baseline, BaselineHeavy, Gateway, GatewayAlways, GatewayEmbedded, GatewayHeavy,
    GatewayPostgres, GatewayTls, Gwfloor, GwfloorHeavy, GwfloorPerCore, GwfloorTls, Hproxy, Nginx,
    NginxLua, NginxTls, Redis,
};
use crate::rounds::{Round, Rounds};
use crate::series::{
    BY_PLUGIN, CLASSIC_HANDSHAKE, CONTESTED, FIRST, FIRST_CALM, FIRST_FULL, FORM_FIRST,
    LARGE_FIRST, LARGE_RAW, Load, MEDIUM_FIRST, MEDIUM_RAW, PASS, PASS_CALM,
    POST_QUANTUM_HANDSHAKE, RAW_FIRST, REPLAY, REPLAY_CALM, SLOW_FIRST, Series, THIRD_PARTY,
};

/// A ratio that is taken in every round.
pub(crate) struct Ratio {
    /// The target it belongs to; one may have several.
    pub(crate) target: &'static str,
    pub(crate) says: &'static str,
    limit: Limit,
    pub(crate) needs: &'static [Series],
    of: fn(&Round) -> Option<f64>,
}

impl Ratio {
    pub(crate) fn find(&self, rounds: &Rounds) -> Finding {
        Finding::new(self.target, self.says.to_owned(), self.limit, rounds.each(self.of))
    }
}

/// Every target that is a ratio, in the order in which they matter.
pub(crate) const RATIOS: &[Ratio] = &[
    Ratio {
        target: "P1",
        says: "passed through: CPU, to a minimal proxy",
        limit: Limit::AtMost(1.1),
        needs: &[Series(Hproxy, PASS), Series(Gateway, PASS)],
        of: |round| Some(cpu(round, Gateway, &PASS)? / cpu(round, Hproxy, &PASS)?),
    },
    Ratio {
        target: "P2",
        says: "first execution: CPU, to a minimal gateway",
        limit: Limit::AtMost(1.3),
        needs: &[Series(Gwfloor, FIRST), Series(Gateway, FIRST)],
        of: |round| Some(cpu(round, Gateway, &FIRST)? / cpu(round, Gwfloor, &FIRST)?),
    },
    Ratio {
        target: "P3",
        says: "replay: CPU, to nginx passing through",
        limit: Limit::AtMost(1.2),
        needs: &[Series(Nginx, PASS), Series(Gateway, REPLAY)],
        of: |round| Some(cpu(round, Gateway, &REPLAY)? / cpu(round, Nginx, &PASS)?),
    },
    Ratio {
        target: "P4",
        says: "first execution: CPU, to nginx with Lua",
        limit: Limit::AtMost(0.5),
        needs: &[Series(NginxLua, FIRST), Series(Gateway, FIRST)],
        of: |round| Some(cpu(round, Gateway, &FIRST)? / cpu(round, NginxLua, &FIRST)?),
    },
    Ratio {
        target: "P11",
        says: "500/s, first execution: median latency, to nginx and two trips to Redis",
        limit: Limit::AtMost(1.15),
        needs: &[Series(Nginx, PASS_CALM), Series(Redis, PASS_CALM), Series(Gateway, FIRST_CALM)],
        of: |round| Some(p50(round, Gateway, &FIRST_CALM)? / nginx_and_trips(round, 2.0)?),
    },
    Ratio {
        target: "P11",
        says: "500/s, replay: median latency, to nginx and one trip to Redis",
        limit: Limit::AtMost(1.0),
        needs: &[Series(Nginx, PASS_CALM), Series(Redis, PASS_CALM), Series(Gateway, REPLAY_CALM)],
        of: |round| Some(p50(round, Gateway, &REPLAY_CALM)? / nginx_and_trips(round, 1.0)?),
    },
    Ratio {
        target: "P5",
        says: "first execution, a plugin from a file in a fresh instance: CPU, to a built-in one at work",
        limit: Limit::AtMost(1.4),
        needs: &[Series(Gateway, BY_PLUGIN), Series(Gateway, THIRD_PARTY)],
        of: |round| Some(cpu(round, Gateway, &THIRD_PARTY)? / cpu(round, Gateway, &BY_PLUGIN)?),
    },
    Ratio {
        target: "P9",
        says: "embedded store: first executions a second, to Redis that syncs every write",
        limit: Limit::AtLeast(1.0),
        needs: &[Series(GatewayEmbedded, FIRST), Series(GatewayAlways, FIRST)],
        of: |round| rate_to_synced_redis(round, GatewayEmbedded, &FIRST),
    },
    Ratio {
        target: "P12",
        says: "first execution by TLS: CPU, to a minimal gateway",
        limit: Limit::AtMost(1.3),
        needs: &[Series(GwfloorTls, FIRST), Series(GatewayTls, FIRST)],
        of: |round| Some(cpu(round, GatewayTls, &FIRST)? / cpu(round, GwfloorTls, &FIRST)?),
    },
    Ratio {
        target: "P12",
        says: "first execution, upstream takes 50 ms: CPU, to a minimal gateway",
        limit: Limit::AtMost(1.3),
        needs: &[Series(GwfloorHeavy, SLOW_FIRST), Series(GatewayHeavy, SLOW_FIRST)],
        of: |round| heavy(round, &SLOW_FIRST),
    },
    Ratio {
        target: "P12",
        says: "first execution, bodies of 256 KiB: CPU, to a minimal gateway",
        limit: Limit::AtMost(4.0),
        needs: &[Series(GwfloorHeavy, LARGE_FIRST), Series(GatewayHeavy, LARGE_FIRST)],
        of: |round| heavy(round, &LARGE_FIRST),
    },
    Ratio {
        target: "P12",
        says: "409 while the first is running: CPU, to a minimal gateway",
        limit: Limit::AtMost(1.3),
        needs: &[Series(Gwfloor, CONTESTED), Series(Gateway, CONTESTED)],
        of: |round| Some(cpu(round, Gateway, &CONTESTED)? / cpu(round, Gwfloor, &CONTESTED)?),
    },
    Ratio {
        target: "P16",
        says: "first execution: CPU of Redis, to that for a minimal gateway",
        limit: Limit::AtMost(1.45),
        needs: &[Series(Gwfloor, FIRST), Series(Gateway, FIRST)],
        of: |round| in_redis(round, &FIRST),
    },
    Ratio {
        target: "P16",
        says: "replay: CPU of Redis, to that for a minimal gateway",
        limit: Limit::AtMost(1.2),
        needs: &[Series(Gwfloor, REPLAY), Series(Gateway, REPLAY)],
        of: |round| in_redis(round, &REPLAY),
    },
    Ratio {
        target: "P19",
        says: "first execution: CPU of PostgreSQL, to that of Redis",
        limit: Limit::AtMost(1.5),
        needs: &[Series(Gateway, FIRST_FULL), Series(GatewayPostgres, FIRST_FULL)],
        of: |round| {
            let store_us = |contender| Some(round.good(contender, &FIRST_FULL)?.store_us);
            Some(store_us(GatewayPostgres)? / store_us(Gateway)?)
        },
    },
    Ratio {
        target: "P20",
        says: "PostgreSQL: first executions a second, to Redis that syncs every write",
        limit: Limit::AtLeast(0.9),
        needs: &[Series(GatewayAlways, FIRST_FULL), Series(GatewayPostgres, FIRST_FULL)],
        of: |round| rate_to_synced_redis(round, GatewayPostgres, &FIRST_FULL),
    },
    Ratio {
        target: "P21",
        says: "first execution on PostgreSQL: CPU of the gateway, to that on Redis",
        limit: Limit::AtMost(1.2),
        needs: &[Series(Gateway, FIRST_FULL), Series(GatewayPostgres, FIRST_FULL)],
        of: |round| {
            Some(cpu(round, GatewayPostgres, &FIRST_FULL)? / cpu(round, Gateway, &FIRST_FULL)?)
        },
    },
    Ratio {
        target: "P25",
        says: "first execution of 1 KiB, compared by values: CPU, to that by bytes",
        limit: Limit::AtMost(1.1),
        needs: &[Series(Gateway, FIRST), Series(Gateway, RAW_FIRST)],
        of: |round| Some(cpu(round, Gateway, &FIRST)? / cpu(round, Gateway, &RAW_FIRST)?),
    },
    Ratio {
        target: "P25",
        says: "first execution of 16 KiB, compared by values: CPU, to that by bytes",
        limit: Limit::AtMost(2.0),
        needs: &[Series(GatewayHeavy, MEDIUM_FIRST), Series(GatewayHeavy, MEDIUM_RAW)],
        of: |round| {
            Some(cpu(round, GatewayHeavy, &MEDIUM_FIRST)? / cpu(round, GatewayHeavy, &MEDIUM_RAW)?)
        },
    },
    Ratio {
        target: "P25",
        says: "first execution of 256 KiB, compared by values: CPU, to that by bytes",
        limit: Limit::AtMost(4.0),
        needs: &[Series(GatewayHeavy, LARGE_FIRST), Series(GatewayHeavy, LARGE_RAW)],
        of: |round| {
            Some(cpu(round, GatewayHeavy, &LARGE_FIRST)? / cpu(round, GatewayHeavy, &LARGE_RAW)?)
        },
    },
    Ratio {
        target: "P26",
        says: "first execution of 1 KiB: CPU, to that of the previous release",
        limit: Limit::AtMost(1.1),
        needs: &[Series(Gateway, FIRST), Series(Baseline, FIRST)],
        of: |round| Some(cpu(round, Gateway, &FIRST)? / cpu(round, Baseline, &FIRST)?),
    },
    Ratio {
        target: "P26",
        says: "replay of 1 KiB: CPU, to that of the previous release",
        limit: Limit::AtMost(1.1),
        needs: &[Series(Gateway, REPLAY), Series(Baseline, REPLAY)],
        of: |round| Some(cpu(round, Gateway, &REPLAY)? / cpu(round, Baseline, &REPLAY)?),
    },
    Ratio {
        target: "P26",
        says: "first execution of 16 KiB: CPU, to that of the previous release",
        limit: Limit::AtMost(1.1),
        needs: &[Series(GatewayHeavy, MEDIUM_FIRST), Series(BaselineHeavy, MEDIUM_FIRST)],
        of: |round| {
            Some(
                cpu(round, GatewayHeavy, &MEDIUM_FIRST)?
                    / cpu(round, BaselineHeavy, &MEDIUM_FIRST)?,
            )
        },
    },
    Ratio {
        target: "P30",
        says: "TLS handshake and one request, client with a post-quantum share: CPU, to nginx",
        limit: Limit::AtMost(1.0),
        needs: &[
            Series(NginxTls, POST_QUANTUM_HANDSHAKE),
            Series(GatewayTls, POST_QUANTUM_HANDSHAKE),
        ],
        of: |round| tls_to_nginx(round, &POST_QUANTUM_HANDSHAKE),
    },
    Ratio {
        target: "P30",
        says: "TLS handshake and one request, client with X25519: CPU, to nginx",
        limit: Limit::AtMost(1.0),
        needs: &[Series(NginxTls, CLASSIC_HANDSHAKE), Series(GatewayTls, CLASSIC_HANDSHAKE)],
        of: |round| tls_to_nginx(round, &CLASSIC_HANDSHAKE),
    },
    // The targets for the binary of `cargo install`. `--installed` selects them.
    Ratio {
        target: "I1",
        says: "passed through: CPU, to a minimal proxy",
        limit: Limit::AtMost(1.3),
        needs: &[Series(Gateway, PASS), Series(Hproxy, PASS)],
        of: |round| Some(cpu(round, Gateway, &PASS)? / cpu(round, Hproxy, &PASS)?),
    },
    Ratio {
        target: "I2",
        says: "first execution: CPU, to a minimal gateway",
        limit: Limit::AtMost(1.6),
        needs: &[Series(Gateway, FIRST), Series(Gwfloor, FIRST)],
        of: |round| Some(cpu(round, Gateway, &FIRST)? / cpu(round, Gwfloor, &FIRST)?),
    },
    Ratio {
        target: "I3",
        says: "first execution of a form of 1 KiB: CPU, to that of an order",
        limit: Limit::AtMost(1.1),
        needs: &[Series(Gateway, FORM_FIRST), Series(Gateway, FIRST)],
        of: |round| Some(cpu(round, Gateway, &FORM_FIRST)? / cpu(round, Gateway, &FIRST)?),
    },
    Ratio {
        target: "I4",
        says: "passed through: CPU, to that of the previous release",
        limit: Limit::AtMost(1.1),
        needs: &[Series(Gateway, PASS), Series(Baseline, PASS)],
        of: |round| Some(cpu(round, Gateway, &PASS)? / cpu(round, Baseline, &PASS)?),
    },
    Ratio {
        target: "I4",
        says: "first execution: CPU, to that of the previous release",
        limit: Limit::AtMost(1.1),
        needs: &[Series(Gateway, FIRST), Series(Baseline, FIRST)],
        of: |round| Some(cpu(round, Gateway, &FIRST)? / cpu(round, Baseline, &FIRST)?),
    },
    Ratio {
        target: "I4",
        says: "replay: CPU, to that of the previous release",
        limit: Limit::AtMost(1.1),
        needs: &[Series(Gateway, REPLAY), Series(Baseline, REPLAY)],
        of: |round| Some(cpu(round, Gateway, &REPLAY)? / cpu(round, Baseline, &REPLAY)?),
    },
    // How close `gwfloor`, without plugins, limits, logs or metrics, comes to the target of the same
    // number. Measured only on request.
    Ratio {
        target: "F3",
        says: "replay by a minimal gateway: CPU, to nginx passing through",
        limit: Limit::AtMost(1.2),
        needs: &[Series(Nginx, PASS), Series(Gwfloor, REPLAY)],
        of: |round| Some(cpu(round, Gwfloor, &REPLAY)? / cpu(round, Nginx, &PASS)?),
    },
    Ratio {
        target: "F4",
        says: "first execution by a minimal gateway: CPU, to nginx with Lua",
        limit: Limit::AtMost(0.5),
        needs: &[Series(NginxLua, FIRST), Series(Gwfloor, FIRST)],
        of: |round| Some(cpu(round, Gwfloor, &FIRST)? / cpu(round, NginxLua, &FIRST)?),
    },
    Ratio {
        target: "F11",
        says: "500/s, first execution by a minimal gateway: median latency, to nginx and two trips",
        limit: Limit::AtMost(1.15),
        needs: &[
            Series(Nginx, PASS_CALM),
            Series(Redis, PASS_CALM),
            Series(GwfloorPerCore, FIRST_CALM),
        ],
        of: |round| Some(p50(round, GwfloorPerCore, &FIRST_CALM)? / nginx_and_trips(round, 2.0)?),
    },
    Ratio {
        target: "F11",
        says: "the same, plus the extra time that Redis needs for the gateway's scripts",
        limit: Limit::AtMost(1.15),
        needs: &[
            Series(Nginx, PASS_CALM),
            Series(Redis, PASS_CALM),
            Series(GwfloorPerCore, FIRST_CALM),
            Series(Gateway, FIRST_CALM),
        ],
        of: |round| {
            let floor = round.good(GwfloorPerCore, &FIRST_CALM)?;
            let scripts_us = round.good(Gateway, &FIRST_CALM)?.store_us - floor.store_us;
            Some((floor.p50_us + scripts_us) / nginx_and_trips(round, 2.0)?)
        },
    },
];

fn cpu(round: &Round, contender: Contender, load: &Load) -> Option<f64> {
    Some(round.good(contender, load)?.cpu_us)
}

/// The ratio of the gateway to `gwfloor`, each in its separate process for heavy loads.
fn heavy(round: &Round, load: &Load) -> Option<f64> {
    Some(cpu(round, GatewayHeavy, load)? / cpu(round, GwfloorHeavy, load)?)
}

fn tls_to_nginx(round: &Round, load: &Load) -> Option<f64> {
    Some(cpu(round, GatewayTls, load)? / cpu(round, NginxTls, load)?)
}

fn rate_to_synced_redis(round: &Round, contender: Contender, load: &Load) -> Option<f64> {
    let a_second = |contender| Some(round.good(contender, load)?.per_second);
    Some(a_second(contender)? / a_second(GatewayAlways)?)
}

fn in_redis(round: &Round, load: &Load) -> Option<f64> {
    Some(round.good(Gateway, load)?.store_us / round.good(Gwfloor, load)?.store_us)
}

fn p50(round: &Round, contender: Contender, load: &Load) -> Option<f64> {
    Some(round.good(contender, load)?.p50_us)
}

fn nginx_and_trips(round: &Round, trips: f64) -> Option<f64> {
    Some(p50(round, Nginx, &PASS_CALM)? + trips * p50(round, Redis, &PASS_CALM)?)
}
