// The order number in the header X-Order is the key.

import gateway.*

fun configure(config: String): Manifest {
    if (config != "{}") throw ConfigException(Problem("", "unknown setting; there are none"))
    return Manifest("order-key", "1.0.0", attributes = listOf("asks-for" to "the header X-Order"))
}

fun derive(): Decision {
    val count = Request.headerValues("X-Order").size
    if (count == 0) return Decision.Pass
    val order = Request.header("X-Order")
    if (count > 1 || order == null) {
        return Decision.Reject(400, "order-invalid", "Send one order number.")
    }
    // Without a fingerprint, the route compares method, path, query and body.
    return Decision.Track(Key.Client(order))
}
