package carillon

import org.junit.Assert.assertEquals
import org.junit.Assert.assertNull
import org.junit.Test

/** The receiver of RFC 8291, section 5. */
internal val RFC_KEYS = Keys(
    "q1dXpw3UpT5VOmu_cf_v6ih07Aems3njxI-JWgLcM94".fromBase64Url(),
    "BCVxsr7N_eNgVRqvHtD0zTZsEc6-VV-JvLexhqUzORcxaOzi6-AYWXvTBHm4bjyPjs7Vd8pZGH6SRpkNtoIAiw4".fromBase64Url(),
    "BTBZMqHH6r4Tts7J_aSIgg".fromBase64Url(),
)
private const val RFC_BODY =
    "DGv6ra1nlYgDCS1FRnbzlwAAEABBBP4z9KsN6nGRTbVYI_c7VJSPQTBtkgcy27mlmlMoZIIgDll6e3vCYLocInmYWAmS6Tlz" +
        "AC8wEqKK6PBru3jl7A_yl95bQpu6cVPTpK4Mqgkf1CXztLVBSt2Ks3oZwbuwXPXLWyouBWLVWGNWQexSgSxsj_Qulcy4a-fN"

class KeysTest {
    private val body = RFC_BODY.fromBase64Url()

    @Test
    fun `the example of RFC 8291 decrypts`() {
        assertEquals("When I grow up, I want to be a watermelon", RFC_KEYS.decrypt(body)?.decodeToString())
    }

    @Test
    fun `other keys cannot decrypt it`() {
        assertNull(Keys.generate().decrypt(body))
    }

    @Test
    fun `a truncated or changed body is refused`() {
        val recordSize = 16..19 // The format does not authenticate it.
        for (index in body.indices) {
            assertNull(RFC_KEYS.decrypt(body.copyOf(index)))
            if (index !in recordSize) assertNull(RFC_KEYS.decrypt(body.copyOf().also { it[index]++ }))
        }
    }
}
