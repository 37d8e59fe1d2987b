// The gateway's functions. wit/plugin.wit says what each one does.

@file:OptIn(ExperimentalWasmInterop::class)

package gateway

object Request {
    fun method(): String = call(::text) { requestMethod(it) }
    fun route(): String = call(::text) { requestRoute(it) }
    fun scheme(): String = call(::text) { requestScheme(it) }
    fun authority(): String = call(::text) { requestAuthority(it) }
    fun path(): String = call(::text) { requestPath(it) }
    fun pathParam(name: String): String? = call(::optionalText, name, ::requestPathParam)
    fun query(): String? = call(::optionalText) { requestQuery(it) }
    fun queryParam(name: String): List<String> = call(::texts, name, ::requestQueryParam)
    fun headerNames(): List<String> = call(::texts) { requestHeaderNames(it) }
    fun header(name: String): String? = call(::optionalText, name, ::requestHeader)
    fun headerValues(name: String): List<ByteArray> = call(::byteArrays, name, ::requestHeaderValues)
    fun principal(): String? = call(::optionalText) { requestPrincipal(it) }
}

enum class BodyError { NOT_BUFFERED, TOO_LARGE, NOT_JSON, DUPLICATE_NAME, BAD_POINTER, NOT_FORM }

/** Thrown by the functions of [Body]. */
class BodyException(val error: BodyError) : Exception(error.name)

object Body {
    fun size(): Long = call(orBodyError(::long, offset = 8)) { bodySize(it) }
    fun contentType(): String? = call(::optionalText) { bodyContentType(it) }
    fun sha256(): ByteArray = call(orBodyError(::bytes)) { bodySha256(it) }
    fun readAll(): ByteArray = call(orBodyError(::bytes)) { bodyReadAll(it) }

    /** At most 64 KiB, whatever `length` says. */
    fun read(offset: Long, length: Int): ByteArray =
        call(orBodyError(::bytes)) { bodyRead(offset, length, it) }

    fun json(pointer: String): String? = call(orBodyError(::optionalText), pointer, ::bodyJson)
    fun jsonSha256(): ByteArray = call(orBodyError(::bytes)) { bodyJsonSha256(it) }
    fun formNames(): List<String> = call(orBodyError(::texts)) { bodyFormNames(it) }
    fun formField(name: String): List<ByteArray> = call(orBodyError(::byteArrays), name, ::bodyFormField)
}

/** These throw `IllegalArgumentException`. For `hex` and `regex-captures`, use Kotlin's own functions. */
object Tools {
    fun sha256(data: ByteArray): ByteArray = call(::bytes) { toolsSha256(copy(data), data.size, it) }

    fun hmacSha256(secret: String, data: ByteArray): ByteArray =
        call(orMessage(::bytes), secret) { name, size, result ->
            toolsHmacSha256(name, size, copy(data), data.size, result)
        }

    fun canonicalJson(json: String): String = call(orMessage(::text), json, ::toolsCanonicalJson)

    fun jsonPointer(json: String, pointer: String): String? =
        call(orMessage(::optionalText), json) { text, size, result ->
            val path = pointer.encodeToByteArray()
            toolsJsonPointer(text, size, copy(path), path.size, result)
        }
}

enum class Level { DEBUG, INFO, WARN, ERROR }

object Log {
    fun write(level: Level, message: String): Unit =
        call({}, message) { text, size, _ -> logWrite(level.ordinal, text, size) }
}

/** Calls a function of the gateway with the address for its result, and reads that result. */
private fun <T> call(read: (Int) -> T, function: (Int) -> Unit): T =
    withMemory { read(allocate(16).also(function)) }

/** The same for a function whose first argument is a string. */
private fun <T> call(read: (Int) -> T, argument: String, function: (Int, Int, Int) -> Unit): T {
    val bytes = argument.encodeToByteArray()
    return call(read) { function(copy(bytes), bytes.size, it) }
}

private fun <T> orBodyError(read: (Int) -> T, offset: Int = 4): (Int) -> T = {
    if (byte(it) == 0) read(it + offset) else throw BodyException(BodyError.entries[byte(it + offset)])
}

private fun <T> orMessage(read: (Int) -> T): (Int) -> T = {
    if (byte(it) == 0) read(it + 4) else throw IllegalArgumentException(text(it + 4))
}

private const val REQUEST = "oncegate:plugin/request@1.0.0"
private const val BODY = "oncegate:plugin/body@1.0.0"
private const val TOOLS = "oncegate:plugin/tools@1.0.0"
private const val LOG = "oncegate:plugin/log@1.0.0"

@WasmImport(REQUEST, "method")
private external fun requestMethod(result: Int)

@WasmImport(REQUEST, "route")
private external fun requestRoute(result: Int)

@WasmImport(REQUEST, "scheme")
private external fun requestScheme(result: Int)

@WasmImport(REQUEST, "authority")
private external fun requestAuthority(result: Int)

@WasmImport(REQUEST, "path")
private external fun requestPath(result: Int)

@WasmImport(REQUEST, "path-param")
private external fun requestPathParam(name: Int, nameSize: Int, result: Int)

@WasmImport(REQUEST, "query")
private external fun requestQuery(result: Int)

@WasmImport(REQUEST, "query-param")
private external fun requestQueryParam(name: Int, nameSize: Int, result: Int)

@WasmImport(REQUEST, "header-names")
private external fun requestHeaderNames(result: Int)

@WasmImport(REQUEST, "header")
private external fun requestHeader(name: Int, nameSize: Int, result: Int)

@WasmImport(REQUEST, "header-values")
private external fun requestHeaderValues(name: Int, nameSize: Int, result: Int)

@WasmImport(REQUEST, "principal")
private external fun requestPrincipal(result: Int)

@WasmImport(BODY, "size")
private external fun bodySize(result: Int)

@WasmImport(BODY, "content-type")
private external fun bodyContentType(result: Int)

@WasmImport(BODY, "sha256")
private external fun bodySha256(result: Int)

@WasmImport(BODY, "read-all")
private external fun bodyReadAll(result: Int)

@WasmImport(BODY, "read")
private external fun bodyRead(offset: Long, length: Int, result: Int)

@WasmImport(BODY, "json")
private external fun bodyJson(pointer: Int, pointerSize: Int, result: Int)

@WasmImport(BODY, "json-sha256")
private external fun bodyJsonSha256(result: Int)

@WasmImport(BODY, "form-names")
private external fun bodyFormNames(result: Int)

@WasmImport(BODY, "form-field")
private external fun bodyFormField(name: Int, nameSize: Int, result: Int)

@WasmImport(TOOLS, "sha256")
private external fun toolsSha256(data: Int, dataSize: Int, result: Int)

@WasmImport(TOOLS, "hmac-sha256")
private external fun toolsHmacSha256(secret: Int, secretSize: Int, data: Int, dataSize: Int, result: Int)

@WasmImport(TOOLS, "canonical-json")
private external fun toolsCanonicalJson(json: Int, jsonSize: Int, result: Int)

@WasmImport(TOOLS, "json-pointer")
private external fun toolsJsonPointer(json: Int, jsonSize: Int, pointer: Int, pointerSize: Int, result: Int)

@WasmImport(LOG, "write")
private external fun logWrite(level: Int, text: Int, textSize: Int)
