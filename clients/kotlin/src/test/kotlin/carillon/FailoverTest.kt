package carillon

import org.junit.Assert.assertEquals
import org.junit.Assert.assertThrows
import org.junit.Assert.assertTrue
import org.junit.Test
import java.io.IOException

class FailoverTest {
    private val transport = FakeTransport()
    private val failover = Failover(transport, 10_000)

    private fun send(vararg responses: Response): String {
        transport.responses += responses
        return failover.send(listOf("a", "b", "c"), Request("GET", "/inbox", "secret", null), failover.deadline())
    }

    @Test
    fun `the node that accepted a request gets the next one`() {
        assertEquals("ok", send(Response(503, "", 1), Response(408, ""), Response(200, "ok")))
        send(Response(200, ""))
        assertEquals(setOf("a", "b", "c"), transport.urls.toSet())
        assertEquals(transport.urls[2], transport.urls[3])
    }

    @Test
    fun `an offline device fails without waiting`() {
        assertThrows(IOException::class.java) { send() }
        assertEquals(0L, transport.nowMillis())
    }

    @Test
    fun `silent nodes share the timeout`() {
        transport.isSilent = true
        assertThrows(IOException::class.java) { send() }
        assertEquals(2 to 10_000L, transport.urls.size to transport.nowMillis())
    }

    @Test
    fun `a short Retry-After is awaited`() {
        send(Response(429, "", 2), Response(200, ""))
        assertTrue(transport.nowMillis() in 2_000..2_500)
    }

    @Test
    fun `a long Retry-After also holds back later calls`() {
        assertThrows(IOException::class.java) { send(Response(429, "", 60)) }
        assertThrows(IOException::class.java) { send(Response(200, "ok")) }
        transport.sleep(60_000)
        assertEquals("ok", send())
    }

    @Test
    fun `a final refusal gives its cause and is not repeated`() {
        val refusal = assertThrows(RefusedException::class.java) { send(Response(403, """{"error":"no service"}""")) }
        assertEquals("${transport.urls.single()} responded with 403: no service", refusal.message)
    }
}
