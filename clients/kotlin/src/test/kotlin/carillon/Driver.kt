package carillon

import org.json.JSONArray
import org.json.JSONObject
import java.io.File
import java.io.IOException
import java.util.Base64
import java.util.concurrent.CompletableFuture
import java.util.concurrent.ConcurrentHashMap
import java.util.concurrent.atomic.AtomicInteger
import kotlin.concurrent.thread

/** The driver for clients/suite. */
fun main() {
    val driver = Driver()
    System.`in`.bufferedReader().forEachLine { driver.receive(JSONObject(it)) }
}

private class Driver : PushHandler {
    private val lastId = AtomicInteger()
    private val waiting = ConcurrentHashMap<Int, CompletableFuture<JSONObject>>()
    private val output = System.out.bufferedWriter()

    /** Each request has its own thread, on which the library calls back. */
    private val result = ThreadLocal.withInitial { JSONObject() }

    @Volatile
    private lateinit var terminal: Terminal

    fun receive(message: JSONObject) {
        val id = message.getInt("id")
        if (!message.has("method")) {
            waiting.remove(id)?.complete(message)
            return
        }
        thread(isDaemon = true) {
            try {
                serve(message.getString("method"), message.getJSONObject("params"))
                write(JSONObject().put("id", id).put("result", result.get()))
            } catch (failure: Exception) {
                write(JSONObject().put("id", id).put("error", failure.toString()))
            }
        }
    }

    override fun onPush(push: Push) {
        val notification = push.notification?.run {
            JSONObject().put("title", title).putOpt("body", body).putOpt("link", link).putOpt("image", image)
                .put("data", JSONObject(data)).putOpt("badge", badge).putOpt("sound", sound).putOpt("channel", channel)
                .putOpt("thread", thread).putOpt("interruption", interruption?.text)
                .put("actions", JSONArray(actions.map(::toJson)))
        }
        val json = JSONObject().put("id", push.id).put("topic", push.topic).put("tag", push.tag)
            .put("time", push.time).put("expires", push.expires).put("urgent", push.urgent)
            .putOpt("collapse_key", push.collapseKey).putOpt("notification", notification)
            .putOpt("payload", push.payload?.let { Base64.getEncoder().encodeToString(it) })
            .putOpt("content_type", push.contentType)
        call("push", json)
    }

    override fun onRecall(id: String, tag: String) {
        call("recall", JSONObject().put("id", id).put("tag", tag))
    }

    override fun onPlaceholder(tag: String, text: String) {
        result.get().put("placeholder", text)
    }

    private fun serve(method: String, params: JSONObject) {
        when (method) {
            "open" -> open(File(params.getString("store")))
            "register" -> register(params)
            "permission" -> terminal.setMuted(params.getBoolean("muted"))
            "report" -> report(params)
            "profile" -> terminal.setProfile(params.optString("language", null), params.optString("time_zone", null))
            "fetch" -> terminal.fetch()
            "wake" -> wake(params)
            "logout" -> terminal.logout()
            else -> error("unknown method $method")
        }
    }

    private fun open(store: File) {
        if (::terminal.isInitialized) terminal.close()
        terminal = Terminal(store, this, timeoutMillis = 30_000)
        result.get().put("capabilities", JSONArray(listOf("inbox", "wake", "decryption", "fcm")))
    }

    private fun register(params: JSONObject) {
        if (params.has("muted")) terminal.setMuted(params.getBoolean("muted"))
        val address = params.stringOrNull("fcm")?.let(Address::Fcm) ?: Address.WebPush(params.getString("endpoint"))
        terminal.register(credential(), address)
    }

    private fun report(params: JSONObject) {
        val id = params.getString("push")
        when {
            params.has("button") -> terminal.opened(id, params.getInt("button"))
            params.getString("kind") == "opened" -> terminal.opened(id)
            else -> terminal.displayed(id)
        }
    }

    private fun wake(params: JSONObject) {
        try {
            if (params.has("fcm")) {
                terminal.onFcmMessage(params.getJSONObject("fcm").toStringMap())
            } else {
                terminal.onWebPush(Base64.getDecoder().decode(params.getString("body")))
            }
        } catch (failure: IOException) {
            System.err.println("an app would now schedule a fetch: $failure")
        }
    }

    private fun toJson(action: Notification.Action) =
        JSONObject().put("id", action.id).put("title", action.title).putOpt("link", action.link)

    private fun credential() = Credential.parse(call("credential", JSONObject()).toString())

    private fun call(method: String, params: JSONObject): JSONObject {
        val id = lastId.incrementAndGet()
        val response = CompletableFuture<JSONObject>().also { waiting[id] = it }
        write(JSONObject().put("id", id).put("method", method).put("params", params))
        return response.get().run { optJSONObject("result") ?: error(getString("error")) }
    }

    @Synchronized
    private fun write(message: JSONObject) {
        output.write("$message\n")
        output.flush()
    }
}
