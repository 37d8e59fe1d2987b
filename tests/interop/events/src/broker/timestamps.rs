//! Writes records with a chosen timestamp, for which `kcat` has no option.
//!
//! A shifted clock is no substitute: under `libfaketime`, a timed wait in librdkafka can last as long as the shift.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rdkafka::ClientConfig;
use rdkafka::producer::{FutureProducer, FutureRecord};

use super::Broker;

impl Broker {
    /// Writes one record whose timestamp is this far ahead. A broker accepts up to one hour.
    pub async fn write_from_the_future(
        &self,
        topic: &str,
        key: &str,
        payload: &str,
        ahead: Duration,
    ) {
        let producer: FutureProducer = ClientConfig::new()
            .set("bootstrap.servers", self.address())
            .create()
            .expect("the settings are valid");
        let since_epoch =
            (SystemTime::now() + ahead).duration_since(UNIX_EPOCH).expect("it is after 1970");
        let timestamp = since_epoch.as_millis().try_into().expect("the time fits");
        let record = FutureRecord::to(topic).key(key).payload(payload).timestamp(timestamp);
        producer.send(record, Duration::ZERO).await.expect("the broker accepts the record");
    }
}
