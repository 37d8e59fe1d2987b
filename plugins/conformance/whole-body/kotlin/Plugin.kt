// The last line of a batch file is the key.

import gateway.*

fun configure(config: String): Manifest {
    if (config != "{}") throw ConfigException(Problem("", "unknown setting; there are none"))
    return Manifest("order-key", "1.0.0", needsBody = true, attributes = listOf("asks-for" to "a batch file"))
}

fun derive(): Decision {
    val content: ByteArray = Body.readAll()
    val last = content.copyOfRange(content.lastIndexOf(10) + 1, content.size)
    return Decision.Track(Key.Derived(Part.bytes(last)))
}
