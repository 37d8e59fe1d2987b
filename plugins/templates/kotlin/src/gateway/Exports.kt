// What the gateway calls. The offsets follow from the types in wit/plugin.wit.

@file:OptIn(ExperimentalWasmInterop::class)

package gateway

import configure
import derive

@WasmExport("configure")
fun exportConfigure(config: Int, size: Int): Int {
    val text = withMemory {
        val at = allocate(8)
        putInt(at, config)
        putInt(at + 4, size)
        text(at)
    }
    val problems = try {
        val manifest = configure(text)
        return result(isError = false) { putManifest(it + 4, manifest) }
    } catch (error: ConfigException) {
        error.problems.map { it.at to it.message }
    } catch (error: Throwable) {
        listOf("" to describe(error))
    }
    return result(isError = true) { putList(it + 4, problems, 16, ::putPair) }
}

@WasmExport("derive")
fun exportDerive(): Int =
    try {
        val decision = derive()
        result(isError = false) { putDecision(it + 8, decision) }
    } catch (error: Throwable) {
        val message = describe(error)
        result(isError = true) { putBytes(it + 8, message.encodeToByteArray()) }
    }

private fun describe(error: Throwable) = "${error::class.simpleName}: ${error.message}"

private fun result(isError: Boolean, write: (Int) -> Unit): Int = withMemory {
    val at = allocate(72)
    putInt(at, if (isError) 1 else 0)
    at.also(write)
}

private fun putManifest(at: Int, manifest: Manifest) {
    putText(at, manifest.name)
    putText(at + 8, manifest.version)
    putInt(at + 16, (if (manifest.needsBody) 1 else 0) + (if (manifest.needsPrincipal) 2 else 0))
    putList(at + 20, manifest.attributes, 16, ::putPair)
}

private fun putDecision(at: Int, decision: Decision) = when (decision) {
    is Decision.Track -> {
        putInt(at, 0)
        putKey(at + 8, decision.key)
        putParts(at + 20, decision.fingerprint)
        putParts(at + 28, decision.scope)
        putInt(at + 40, if (decision.retention == null) 0 else 1)
        putLong(at + 48, decision.retention?.inWholeMilliseconds?.coerceAtLeast(0) ?: 0)
        putList(at + 56, decision.attributes, 16, ::putPair)
    }
    Decision.Pass -> putInt(at, 1)
    is Decision.Bypass -> {
        putInt(at, 2)
        putText(at + 8, decision.reason)
    }
    is Decision.Reject -> {
        putInt(at, 3)
        putInt(at + 8, decision.status)
        putText(at + 12, decision.code)
        putText(at + 20, decision.detail)
        putList(at + 28, decision.attributes, 16, ::putPair)
    }
}

private fun putKey(at: Int, key: Key) = when (key) {
    is Key.Client -> {
        putInt(at, 0)
        putText(at + 4, key.text)
    }
    is Key.Derived -> {
        putInt(at, 1)
        putParts(at + 4, key.parts)
    }
}

private fun putParts(at: Int, parts: List<Part>) = putList(at, parts, 20) { item, part ->
    putInt(item, part.case)
    part.write(item + 4)
}
