package carillon

import org.junit.Assert.assertEquals
import org.junit.Assert.assertFalse
import org.junit.Assert.assertThrows
import org.junit.Test

class CredentialTest {
    private fun urls(vararg listeners: String) = Credential("phone", "shop", "token", listeners.toList()).inboxUrls

    @Test
    fun `listeners in clear are used only if none has TLS`() {
        assertEquals(listOf("https://[::1]:2"), urls("ws://[::1]:1/mqtt", "wss://[::1]:2/mqtt"))
        assertEquals(listOf("http://[::1]:1"), urls("ws://[::1]:1/mqtt", "mqtts://[::1]:2"))
        assertThrows(IllegalArgumentException::class.java) { urls("mqtts://[::1]:2") }
    }

    @Test
    fun `an error does not quote the credential`() {
        val error = assertThrows(IllegalArgumentException::class.java) { Credential.parse("""{"token":"hush",""") }
        assertFalse("hush" in error.stackTraceToString())
    }
}
