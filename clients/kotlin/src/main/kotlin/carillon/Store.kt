package carillon

import org.json.JSONArray
import org.json.JSONObject
import java.io.Closeable
import java.io.File
import java.io.FileOutputStream
import java.io.IOException
import java.nio.channels.OverlappingFileLockException
import java.nio.file.Files
import java.nio.file.StandardCopyOption

/** Keeps the [State] in one file, which each change replaces atomically. */
internal class Store(directory: File) : Closeable {
    private val file = File(directory, "state.json")
    private val partial = File(directory, "state.json.partial")
    private val lock = lock(directory)

    /** A damaged file counts as empty: nobody repairs files on a phone, and the app can register again. */
    @Volatile
    var state: State = file.takeIf { it.exists() }?.let { parseOrNull(it.readText(), ::readState) } ?: State()
        private set

    @Synchronized
    fun update(change: (State) -> State) {
        val next = change(state)
        if (next == state) return
        FileOutputStream(partial).use {
            it.write(next.toJson().toString().toByteArray())
            it.fd.sync()
        }
        Files.move(partial.toPath(), file.toPath(), StandardCopyOption.ATOMIC_MOVE)
        state = next
    }

    override fun close(): Unit = lock.close()
}

private fun lock(directory: File): Closeable {
    directory.mkdirs()
    val file = FileOutputStream(File(directory, "lock"))
    val lock = try {
        file.channel.tryLock()
    } catch (_: OverlappingFileLockException) {
        null
    }
    if (lock == null) {
        file.close()
        throw IOException("$directory is in use: create one Terminal, in one process")
    }
    return Closeable { file.use { if (lock.isValid) lock.release() } }
}

private fun State.toJson(): JSONObject = JSONObject()
    .putOpt("owner", owner)
    .putOpt("registration", registration?.toJson())
    .put("handled", JSONArray(handled.map { JSONObject().put("id", it.id).put("tag", it.tag).put("shown", it.shown) }))
    .put("placeholders", JSONArray(placeholders.map { JSONObject().put("id", it.id).put("tag", it.tag) }))
    .put("reports", JSONArray(reports.map { it.toJson() }))
    .putOpt("address", address?.run { JSONObject().put("service", service).put("fields", fields).put("muted", muted) })
    .put("muted", muted)

private fun Report.toJson(): JSONObject = JSONObject().put("kind", kind.name).put("id", id).putOpt("button", button)

private fun Registration.toJson(): JSONObject = JSONObject()
    .put("urls", JSONArray(urls))
    .put("secret", secret)
    .put("private", keys.privateKey.toBase64Url())
    .put("public", keys.publicKey.toBase64Url())
    .put("auth", keys.auth.toBase64Url())

private fun readState(json: JSONObject): State = State(
    owner = json.stringOrNull("owner"),
    registration = json.optJSONObject("registration")?.let(::readRegistration),
    handled = json.getJSONArray("handled").objects().map {
        Handled(checkedId(it.getString("id")), it.getString("tag"), it.getBoolean("shown"))
    },
    placeholders = json.getJSONArray("placeholders").objects().map {
        Placeholder(it.getString("id"), it.getString("tag"))
    },
    reports = json.getJSONArray("reports").objects().map {
        Report(Report.Kind.valueOf(it.getString("kind")), checkedId(it.getString("id")), it.opt("button") as? Int)
    },
    address = json.optJSONObject("address")?.run {
        EncodedAddress(getString("service"), getString("fields"), getBoolean("muted"))
    },
    muted = json.optBoolean("muted"),
)

private fun readRegistration(json: JSONObject): Registration {
    fun bytes(name: String): ByteArray = json.getString(name).fromBase64Url()
    val keys = Keys(bytes("private"), bytes("public"), bytes("auth"))
    return Registration(json.getJSONArray("urls").strings(), json.getString("secret"), keys)
}
