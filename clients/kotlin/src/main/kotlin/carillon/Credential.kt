package carillon

import java.net.URI

/** What your backend issues for a terminal. */
public class Credential(
    public val terminal: String,
    public val username: String,
    internal val token: String,
    listeners: List<String>,
) {
    internal val inboxUrls: List<String>

    init {
        val urls = listeners.map(URI::create)
        // A blocked TLS port must not make the terminal send its secret in clear.
        val secure = urls.filter { it.scheme == "wss" }.map { "https://${it.rawAuthority}" }
        inboxUrls = secure.ifEmpty { urls.filter { it.scheme == "ws" }.map { "http://${it.rawAuthority}" } }
        require(inboxUrls.isNotEmpty()) { "the credential has no WebSocket listener: set mqtt.wss_address" }
    }

    public companion object {
        /** Reads one credential as the HTTP API returns it. */
        @JvmStatic
        public fun parse(json: String): Credential {
            val fields = parseOrNull(json) {
                listOf("terminal", "username", "token").map(it::getString) to it.getJSONArray("listeners").strings()
            }
            val (login, listeners) = requireNotNull(fields) {
                "a credential must be a JSON object with terminal, username, token and listeners"
            }
            val (terminal, username, token) = login
            return Credential(terminal, username, token, listeners)
        }
    }
}
