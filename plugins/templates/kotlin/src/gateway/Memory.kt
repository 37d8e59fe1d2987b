// Reads and writes values in linear memory, as the component model's canonical ABI lays them out.

@file:OptIn(UnsafeWasmMemoryApi::class, ComponentModelInternalApi::class, ExperimentalWasmInterop::class)

package gateway

import kotlin.wasm.unsafe.*

/** The gateway calls this to allocate a string or a list. */
@WasmExport("cabi_realloc")
fun reallocate(at: Int, size: Int, @Suppress("UNUSED_PARAMETER") alignment: Int, newSize: Int): Int =
    componentModelRealloc(at, size, newSize)

internal fun allocate(size: Int): Int = componentModelRealloc(0, 0, size)

/** Frees all allocations after `block`. Their content stays until the next allocation. */
internal fun <T> withMemory(block: () -> T): T =
    try {
        block()
    } finally {
        freeAllComponentModelReallocAllocatedMemory()
    }

private fun pointer(at: Int) = Pointer(at.toUInt())

internal fun byte(at: Int): Int = pointer(at).loadByte().toInt()
internal fun long(at: Int): Long = pointer(at).loadLong()
private fun int(at: Int): Int = pointer(at).loadInt()

internal fun bytes(at: Int): ByteArray {
    val start = int(at)
    return ByteArray(int(at + 4)) { pointer(start + it).loadByte() }
}

internal fun text(at: Int): String = bytes(at).decodeToString()
internal fun optionalText(at: Int): String? = if (byte(at) == 0) null else text(at + 4)
internal fun byteArrays(at: Int): List<ByteArray> = List(int(at + 4)) { bytes(int(at) + 8 * it) }
internal fun texts(at: Int): List<String> = byteArrays(at).map { it.decodeToString() }

/** Also writes the case of a variant, of which the gateway reads the first byte. */
internal fun putInt(at: Int, value: Int) = pointer(at).storeInt(value)
internal fun putLong(at: Int, value: Long) = pointer(at).storeLong(value)

/** Copies the bytes into linear memory, and returns their address. */
internal fun copy(bytes: ByteArray): Int {
    val start = allocate(bytes.size)
    for (index in bytes.indices) pointer(start + index).storeByte(bytes[index])
    return start
}

internal fun putBytes(at: Int, bytes: ByteArray) {
    putInt(at, copy(bytes))
    putInt(at + 4, bytes.size)
}

// A lone surrogate is an error: replacing it could give two different strings the same key.
internal fun putText(at: Int, text: String) =
    putBytes(at, text.encodeToByteArray(throwOnInvalidSequence = true))

internal fun putPair(at: Int, pair: Pair<String, String>) {
    putText(at, pair.first)
    putText(at + 8, pair.second)
}

internal fun <T> putList(at: Int, items: List<T>, itemSize: Int, put: (Int, T) -> Unit) {
    val start = allocate(items.size * itemSize)
    items.forEachIndexed { index, item -> put(start + index * itemSize, item) }
    putInt(at, start)
    putInt(at + 4, items.size)
}
