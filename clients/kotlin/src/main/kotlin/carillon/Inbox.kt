package carillon

import org.json.JSONArray
import org.json.JSONObject
import java.io.IOException
import java.net.URLEncoder

/** The most ids in one list of a request. */
internal const val IDS_MAX = 100

internal class Page(val pushes: List<Push>, val recalled: List<String>, val next: String?)

/** The inbox's requests. Those of one instance share one deadline. */
internal class Inbox(private val failover: Failover, private val urls: List<String>, private val token: String) {
    private val deadline = failover.deadline()

    fun vapidPublicKey(): String? = call("GET", "/inbox/address") { it }.stringOrNull("vapid_public_key")

    /** Returns the new secret. The token must be a credential. */
    fun register(address: JSONObject): String = call("PUT", "/inbox/address", address) { it.getString("secret") }

    fun updateAddress(address: JSONObject): Unit = call("PUT", "/inbox/address", address) {}

    fun removeAddress(): Unit = call("DELETE", "/inbox/address") {}

    fun setProfile(language: String?, timeZone: String?) {
        call("POST", "/inbox/profile", JSONObject().putOpt("language", language).putOpt("time_zone", timeZone)) {}
    }

    fun firstPage(shown: List<String>): Page = page("shown=${shown.joinToString(",")}")

    fun nextPage(cursor: String): Page = page("cursor=${URLEncoder.encode(cursor, "UTF-8")}")

    fun report(reports: List<Report>) {
        val body = JSONObject()
        for ((kind, ids) in reports.groupBy(Report::kind, Report::text)) body.put(kind.name.lowercase(), JSONArray(ids))
        call("POST", "/inbox:report", body) { it.getInt("known") }
    }

    private fun page(query: String): Page = call("GET", "/inbox?$query") {
        val pushes = it.getJSONArray("pushes").objects().map(::readPush)
        Page(pushes, it.getJSONArray("recalled").strings(), it.stringOrNull("next"))
    }

    private fun <T : Any> call(method: String, path: String, body: JSONObject? = null, read: (JSONObject) -> T): T {
        val response = failover.send(urls, Request(method, path, token, body?.toString()), deadline)
        return parseOrNull(response, read)
            ?: throw IOException("the response to $method $path is malformed: check for a proxy or captive portal")
    }
}
