//! The table `[kafka.properties]`: further properties of librdkafka.
//!
//! Only listed properties are taken. A list of forbidden ones would miss aliases, and those that a
//! later librdkafka adds.

use oncegate_config::form::Form;
use oncegate_config::reader::{Node, Read};
use oncegate_config::scalar::whole_number;

/// These change no delivery guarantee, partition or check of a certificate, and raise no memory limit.
pub(super) const ALLOWED: [&str; 36] = [
    "api.version.request.timeout.ms",
    "batch.num.messages",
    "batch.size",
    "broker.address.family",
    "broker.address.ttl",
    "check.crcs",
    "client.dns.lookup",
    "client.id",
    "client.rack",
    "compression.level",
    "connections.max.idle.ms",
    "enable.metrics.push",
    "fetch.error.backoff.ms",
    "fetch.min.bytes",
    "fetch.wait.max.ms",
    "group.instance.id",
    "linger.ms",
    "max.partition.fetch.bytes",
    "metadata.max.age.ms",
    "partition.assignment.strategy",
    "reconnect.backoff.max.ms",
    "reconnect.backoff.ms",
    "request.timeout.ms",
    "retry.backoff.max.ms",
    "retry.backoff.ms",
    "socket.connection.setup.timeout.ms",
    "socket.keepalive.enable",
    "socket.nagle.disable",
    "socket.receive.buffer.bytes",
    "socket.send.buffer.bytes",
    "socket.timeout.ms",
    "ssl.cipher.suites",
    "ssl.crl.location",
    "ssl.curves.list",
    "ssl.sigalgs.list",
    "topic.metadata.refresh.interval.ms",
];

/// Prefixes of properties that have their own settings, each with the settings to suggest instead.
const FIELDS: [(&str, &str); 11] = [
    ("auto.offset.reset", "`start` of the consumer"),
    ("bootstrap.servers", "`brokers`"),
    ("compression.", "`compression`"),
    ("group.id", "`group` of the consumer"),
    ("partitioner", "`partitioner`"),
    ("queued.", "`memory` of the consumer"),
    ("sasl.", "`mechanism`, `username`, `password` and `token_url`"),
    ("security.protocol", "`tls` and `username`"),
    ("session.timeout.ms", "`session_timeout`"),
    ("ssl.c", "`ca_file` and `cert_file`"),
    ("ssl.key", "`cert_file` and `key_file`"),
];

/// Names and values.
#[derive(Clone, Debug, Default)]
pub(crate) struct Properties(pub(super) Vec<(String, String)>);

impl Read for Properties {
    fn read(node: &Node<'_>) -> Option<Self> {
        let mut properties = Self::default();
        properties.add_members("", node)?;
        Some(properties)
    }

    fn form() -> Form {
        String::form().named().called("values by name")
    }
}

impl Properties {
    /// TOML reads `linger.ms = 5` as a table `linger`, so tables are flattened.
    fn add_members(&mut self, prefix: &str, table: &Node<'_>) -> Option<()> {
        for (key, node) in table.members()? {
            let name = format!("{prefix}{key}");
            if node.value.as_dict().is_some() {
                self.add_members(&format!("{name}."), &node);
            } else if let Some(value) = value(&name, &node) {
                self.0.push((name, value));
            }
        }
        Some(())
    }
}

fn value(name: &str, node: &Node<'_>) -> Option<String> {
    if !ALLOWED.contains(&name) {
        const RULE: &str = "is not among the properties that are known to keep events safe";
        return node.refuse(match FIELDS.iter().find(|(start, _)| name.starts_with(start)) {
            Some((_, fields)) => format!("cannot be set here: use {fields}"),
            None => node.report.unknown(RULE, name, ALLOWED.into_iter()),
        });
    }
    let text = node.value.as_str().map(str::to_owned);
    let text = text.or_else(|| whole_number(node).map(|number| number.to_string()));
    let text = text.or_else(|| node.value.to_bool().map(|value| value.to_string()));
    text.or_else(|| node.mismatch("text, a whole number, true or false"))
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_manual_lists_each_property() {
        let manual = include_str!("../../../../docs/guide/events-kafka.md");
        for name in super::ALLOWED {
            assert!(manual.contains(&format!("`{name}`")), "{name}");
        }
    }
}
