// What a plugin returns. wit/plugin.wit says what each type means.

package gateway

import kotlin.time.Duration

typealias Attributes = List<Pair<String, String>>

class Manifest(
    val name: String,
    val version: String,
    val needsBody: Boolean = false,
    val needsPrincipal: Boolean = false,
    val attributes: Attributes = emptyList(),
)

/** One mistake in the configuration. `at` is a JSON pointer to it. */
class Problem(val at: String, val message: String)

/** Thrown by `configure` to refuse the configuration. */
class ConfigException(vararg val problems: Problem) : Exception()

sealed interface Decision {
    class Track(
        val key: Key,
        val fingerprint: List<Part> = emptyList(),
        val scope: List<Part> = emptyList(),
        val retention: Duration? = null,
        val attributes: Attributes = emptyList(),
    ) : Decision

    object Pass : Decision

    class Bypass(val reason: String) : Decision

    class Reject(
        val status: Int,
        val code: String,
        val detail: String,
        val attributes: Attributes = emptyList(),
    ) : Decision
}

sealed interface Key {
    class Client(val text: String) : Key

    class Derived(val parts: List<Part>) : Key {
        constructor(vararg parts: Part) : this(parts.asList())
    }
}

/** A piece of the request. `case` is its position in the variant `part`. */
class Part private constructor(internal val case: Int, internal val write: (Int) -> Unit = {}) {
    companion object {
        fun text(text: String) = Part(0) { putText(it, text) }
        fun bytes(bytes: ByteArray) = Part(1) { putBytes(it, bytes) }
        fun method() = Part(2)
        fun route() = Part(3)
        fun path() = Part(4)
        fun query() = Part(5)
        fun principal() = Part(6)
        fun pathParam(name: String) = Part(7) { putText(it, name) }
        fun queryParam(name: String) = Part(8) { putText(it, name) }
        fun header(name: String) = Part(9) { putText(it, name) }
        fun mediaType() = Part(10)
        fun bodyBytes() = Part(11)
        fun bodyJson() = Part(12)
        fun jsonPointer(pointer: String) = Part(13) { putText(it, pointer) }
        fun jsonWithout(pointers: List<String>) = Part(14) { putList(it, pointers, 8, ::putText) }
        fun bodyMultipart() = Part(15)
        fun formField(name: String) = Part(16) { putText(it, name) }
        fun formWithout(names: List<String>) = Part(17) { putList(it, names, 8, ::putText) }
        fun other(kind: String, argument: String) = Part(18) { putPair(it, kind to argument) }
    }
}
