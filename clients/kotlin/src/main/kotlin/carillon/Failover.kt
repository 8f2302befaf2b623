package carillon

import java.io.IOException
import javax.net.ssl.SSLException
import kotlin.random.Random

private const val JITTER_MILLIS = 500L
private const val RETRY_AFTER_MAX_SECONDS = 3_600

/** Sends a request to one node after the other, until one accepts it or the time is up. */
internal class Failover(private val transport: Transport, private val timeoutMillis: Int) {
    @Volatile
    private var lastGoodUrl: String? = null

    @Volatile
    private var notBefore = transport.nowMillis()

    fun deadline(): Long = transport.nowMillis() + timeoutMillis

    /** Returns the response's body. Waits only if a node asks for that, so an offline device fails at once. */
    fun send(urls: List<String>, request: Request, deadline: Long): String {
        var problem = "the time is up, or a node has asked to wait"
        while (awaitTurn(deadline)) {
            var retryAfter: Int? = null
            for (url in urls.shuffled().sortedByDescending { it == lastGoodUrl }) {
                // A silent node must leave time for another.
                val timeout = minOf(deadline - transport.nowMillis(), timeoutMillis / minOf(urls.size, 2).toLong())
                if (timeout <= 0) break
                val response = try {
                    transport.send(url, request, timeout.toInt())
                } catch (failure: IOException) {
                    problem = "$url: $failure"
                    if (failure is SSLException) problem += "; check that devices trust the inbox's certificate"
                    continue
                }
                if (response.status == 200) {
                    lastGoodUrl = url
                    return response.body
                }
                problem = describeTemporary(url, response)
                retryAfter = response.retryAfterSeconds ?: retryAfter
                // All nodes share the terminal's rate limit.
                if (response.status == 429) break
            }
            val seconds = retryAfter?.coerceIn(1, RETRY_AFTER_MAX_SECONDS) ?: break
            notBefore = transport.nowMillis() + seconds * 1_000 + Random.nextLong(JITTER_MILLIS)
        }
        throw IOException("the inbox is unavailable ($problem): try again later")
    }

    private fun awaitTurn(deadline: Long): Boolean {
        val start = notBefore
        if (start >= deadline) return false
        transport.sleep(maxOf(0, start - transport.nowMillis()))
        return true
    }

    /** Throws if the refusal is final. That of a proxy never is, so that its 401 does not cost the secret. */
    private fun describeTemporary(url: String, response: Response): String {
        val cause = parseOrNull(response.body) { it.getString("error") }
            ?: return "$url responded with ${response.status}, but not as an inbox does"
        val message = "$url responded with ${response.status}: $cause"
        return when (response.status) {
            408, 429, in 500..599 -> message
            401 -> throw NotRegisteredException(message)
            else -> throw RefusedException(response.status, message, cause)
        }
    }
}
