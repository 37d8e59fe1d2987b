//! An [`Upstream`] for suites that run many operations at a time: it counts and holds each by its name.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use crate::upstream::{Execution, Reply, Upstream};
use crate::wait::Gate;

/// Counts the executions of each operation.
pub struct Service {
    upstream: Upstream,
    operations: Arc<Operations>,
}

/// By name.
type Operations = Mutex<HashMap<String, Operation>>;

#[derive(Default)]
struct Operation {
    executions: Vec<Execution>,
    /// For the next execution.
    hold: Option<Gates>,
}

#[derive(Clone, Default)]
struct Gates {
    arrived: Gate,
    released: Gate,
}

/// Holds the response of one execution back, until it is dropped.
pub struct Hold(Gates);

impl Service {
    /// `name_of` names the operation of a request; a request without one is not counted. `reply` gets the
    /// request, and the executions of its operation including this one.
    pub async fn start(
        name_of: fn(&Execution) -> Option<&str>,
        reply: fn(&Execution, usize) -> Reply,
    ) -> Self {
        let service = Self { upstream: Upstream::start().await, operations: Arc::default() };
        let operations = Arc::clone(&service.operations);
        service.upstream.always(move |execution| {
            let Some(name) = name_of(execution) else { return reply(execution, 0) };
            let mut operations = locked(&operations);
            let operation = operations.entry(name.to_owned()).or_default();
            operation.executions.push(execution.clone());
            let reply = reply(execution, operation.executions.len());
            let Some(gates) = operation.hold.take() else { return reply };
            gates.arrived.open();
            reply.held_by(&gates.released)
        });
        service
    }

    /// The server, for a policy.
    pub fn upstream(&self) -> &Upstream {
        &self.upstream
    }

    /// `http://127.0.0.1:PORT`.
    pub fn url(&self) -> String {
        self.upstream.url()
    }

    /// How often this operation was executed.
    pub fn runs(&self, name: &str) -> usize {
        locked(&self.operations).get(name).map_or(0, |operation| operation.executions.len())
    }

    /// The executions of this operation, in order.
    pub fn executions(&self, name: &str) -> Vec<Execution> {
        let operations = locked(&self.operations);
        operations.get(name).map(|operation| operation.executions.clone()).unwrap_or_default()
    }

    /// Holds the next execution of this operation.
    pub fn hold(&self, name: &str) -> Hold {
        let gates = Gates::default();
        locked(&self.operations).entry(name.to_owned()).or_default().hold = Some(gates.clone());
        Hold(gates)
    }
}

impl Hold {
    /// Waits until the operation is executed.
    pub async fn arrived(&self) {
        self.0.arrived.passed().await;
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        self.0.released.open();
    }
}

fn locked(operations: &Operations) -> MutexGuard<'_, HashMap<String, Operation>> {
    operations.lock()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http1::{Connection, Request};
    use crate::wait::patiently;

    #[tokio::test]
    async fn operations_are_counted_apart_and_only_the_next_execution_is_held() {
        let service = Service::start(Execution::key, |_, runs| Reply::counted(runs)).await;
        let address = service.upstream.address();
        let send = async |request: Request| Connection::to(address).await.exchange(&request).await;
        let hold = service.hold("a");
        let mut first = Connection::to(address).await;
        first.send(&Request::post("/").key("a")).await.expect("sent");
        patiently("the first execution", hold.arrived()).await;

        assert_eq!(send(Request::post("/").key("a")).await.text(), "{\"run\":2}");
        assert_eq!(send(Request::post("/").key("b")).await.text(), "{\"run\":1}");
        assert_eq!(send(Request::post("/")).await.text(), "{\"run\":0}");
        drop(hold);
        let response = patiently("the held answer", first.response("POST")).await;
        assert_eq!(response.expect("an answer").text(), "{\"run\":1}");
        assert_eq!(["a", "b", "c"].map(|name| service.runs(name)), [2, 1, 0]);
    }
}
