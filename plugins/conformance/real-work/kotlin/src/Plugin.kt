// A summary of a payroll in CSV is the key.

import gateway.*

fun configure(config: String): Manifest {
    checkTools()
    return Manifest("order-key", "1.0.0", needsBody = true)
}

fun derive(): Decision {
    if (Body.contentType() != "text/csv") return Decision.Pass
    checkRequest()
    val text = Body.readAll().decodeToString(throwOnInvalidSequence = true)
    val rows = text.lineSequence().drop(1).filter { it.isNotEmpty() }.map { it.split(',') }.toList()
    val key = "${rows.size}-${rows.sumOf { it[2].toLong() }}-${rows.last()[0].length}"
    val fingerprint = listOf(Part.method(), Part.path(), Part.query(), Part.bodyBytes())
    return Decision.Track(Key.Client(key), fingerprint, scope = listOf(Part.header("X-Shop")))
}

// No generator makes these bindings, so each kind of argument and result is tried here.
private fun checkTools() {
    check(Tools.sha256("abc".encodeToByteArray()).toHexString().startsWith("ba7816bf"))
    check(Tools.canonicalJson("""{ "b": 1.0, "a": "ü" }""") == """{"a":"ü","b":1}""")
    check(Tools.jsonPointer("""{"a":[7]}""", "/a/0") == "7" && Tools.jsonPointer("{}", "/a") == null)
    check(runCatching { Tools.hmacSha256("none", byteArrayOf(1)) }.exceptionOrNull()?.message?.contains("none") == true)
    Log.write(Level.DEBUG, "the tools work")
}

private fun checkRequest() {
    check(Request.method() == "POST" && Request.path() == "/payrolls" && Request.route() == "payroll")
    check(Request.scheme() == "http" && Request.authority().isNotEmpty() && Request.pathParam("id") == null)
    check(Request.query() == "a=1&a=2" && Request.queryParam("a") == listOf("1", "2"))
    check("content-type" in Request.headerNames() && Body.size() > 900_000 && Body.sha256().size == 32)
    check(Body.read(3, 4).decodeToString() == "name")
    check((runCatching { Body.formNames() }.exceptionOrNull() as BodyException).error == BodyError.NOT_FORM)
}
