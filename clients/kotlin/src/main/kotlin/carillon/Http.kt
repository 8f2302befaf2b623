package carillon

import java.io.ByteArrayOutputStream
import java.io.IOException
import java.io.InputStream
import java.net.HttpURLConnection
import java.net.SocketTimeoutException
import java.net.URL
import java.util.concurrent.ExecutionException
import java.util.concurrent.FutureTask
import java.util.concurrent.TimeUnit
import java.util.concurrent.TimeoutException
import kotlin.concurrent.thread

private const val RESPONSE_SIZE_MAX = 16 * 1024 * 1024

internal class Request(val method: String, val path: String, val token: String, val body: String?)

internal class Response(val status: Int, val body: String, val retryAfterSeconds: Int? = null)

/** The network and the clock, which tests replace. */
internal interface Transport {
    fun send(url: String, request: Request, timeoutMillis: Int): Response

    fun nowMillis(): Long

    fun sleep(millis: Long)
}

internal object Http : Transport {
    override fun send(url: String, request: Request, timeoutMillis: Int): Response =
        withTimeout(timeoutMillis) { exchange(url, request, timeoutMillis) }

    override fun nowMillis(): Long = TimeUnit.NANOSECONDS.toMillis(System.nanoTime())

    override fun sleep(millis: Long): Unit = Thread.sleep(millis)

    private fun exchange(url: String, request: Request, timeoutMillis: Int): Response {
        with(URL(url + request.path).openConnection() as HttpURLConnection) {
            try {
                requestMethod = request.method
                connectTimeout = timeoutMillis
                readTimeout = timeoutMillis
                instanceFollowRedirects = false
                setRequestProperty("Authorization", "Bearer ${request.token}")
                if (request.body != null) {
                    doOutput = true
                    setRequestProperty("Content-Type", "application/json")
                    outputStream.use { it.write(request.body.toByteArray()) }
                }
                val stream = if (responseCode < HttpURLConnection.HTTP_BAD_REQUEST) inputStream else errorStream
                val body = stream?.use { it.readAtMost(RESPONSE_SIZE_MAX) }?.decodeToString().orEmpty()
                return Response(responseCode, body, getHeaderField("Retry-After")?.toIntOrNull())
            } finally {
                disconnect()
            }
        }
    }
}

/** Uses a thread, because a connection's own timeouts cover neither DNS nor a response that trickles. */
internal fun <T> withTimeout(timeoutMillis: Int, action: () -> T): T {
    val task = FutureTask(action)
    thread(name = "carillon", isDaemon = true, block = task::run)
    try {
        return task.get(timeoutMillis.toLong(), TimeUnit.MILLISECONDS)
    } catch (_: TimeoutException) {
        throw SocketTimeoutException("no response within $timeoutMillis ms")
    } catch (failure: ExecutionException) {
        throw failure.cause ?: failure
    } finally {
        task.cancel(true)
    }
}

internal fun InputStream.readAtMost(sizeMax: Int): ByteArray {
    val body = ByteArrayOutputStream()
    val buffer = ByteArray(DEFAULT_BUFFER_SIZE)
    while (body.size() <= sizeMax && !Thread.interrupted()) {
        val size = read(buffer)
        if (size < 0) return body.toByteArray()
        body.write(buffer, 0, size)
    }
    throw IOException("the response is too slow, or has more than $sizeMax bytes")
}
