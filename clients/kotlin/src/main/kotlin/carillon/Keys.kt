package carillon

import java.math.BigInteger
import java.security.AlgorithmParameters
import java.security.GeneralSecurityException
import java.security.KeyFactory
import java.security.KeyPairGenerator
import java.security.SecureRandom
import java.security.interfaces.ECPrivateKey
import java.security.spec.ECGenParameterSpec
import java.security.spec.ECParameterSpec
import java.security.spec.ECPoint
import java.security.spec.ECPrivateKeySpec
import java.security.spec.ECPublicKeySpec
import javax.crypto.Cipher
import javax.crypto.KeyAgreement
import javax.crypto.Mac
import javax.crypto.spec.GCMParameterSpec
import javax.crypto.spec.SecretKeySpec

/** The terminal's keys, which decrypt wakes (RFC 8291). */
internal class Keys(val privateKey: ByteArray, val publicKey: ByteArray, val auth: ByteArray) {
    val subscription: SubscriptionKeys get() = SubscriptionKeys(publicKey.toBase64Url(), auth.toBase64Url())

    /** Returns the text of an `aes128gcm` body, or null if it is malformed or was not encrypted for these keys. */
    fun decrypt(body: ByteArray): ByteArray? {
        if (body.size <= HEADER_SIZE + TAG_SIZE || body[SENDER_OFFSET - 1].toInt() != POINT_SIZE) return null
        val padded = try {
            val sender = body.copyOfRange(SENDER_OFFSET, HEADER_SIZE)
            cipher(body.copyOf(SALT_SIZE), sender).doFinal(body, HEADER_SIZE, body.size - HEADER_SIZE)
        } catch (_: GeneralSecurityException) {
            return null
        }
        val delimiter = padded.indexOfLast { it.toInt() != 0 }
        return if (padded.getOrNull(delimiter) == LAST_RECORD) padded.copyOf(delimiter) else null
    }

    private fun cipher(salt: ByteArray, sender: ByteArray): Cipher {
        val material = hkdf(auth, sharedSecret(sender), label("WebPush: info") + publicKey + sender, 32)
        val key = hkdf(salt, material, label("Content-Encoding: aes128gcm"), 16)
        val nonce = hkdf(salt, material, label("Content-Encoding: nonce"), 12)
        return Cipher.getInstance("AES/GCM/NoPadding").apply {
            init(Cipher.DECRYPT_MODE, SecretKeySpec(key, "AES"), GCMParameterSpec(TAG_SIZE * Byte.SIZE_BITS, nonce))
        }
    }

    /** The provider refuses a point that is not on the curve. */
    private fun sharedSecret(sender: ByteArray): ByteArray {
        val parameters = AlgorithmParameters.getInstance("EC").apply { init(P256) }
        val curve = parameters.getParameterSpec(ECParameterSpec::class.java)
        val (x, y) = sender.drop(1).chunked(POINT_SIZE / 2) { BigInteger(1, it.toByteArray()) }
        val factory = KeyFactory.getInstance("EC")
        return KeyAgreement.getInstance("ECDH").run {
            init(factory.generatePrivate(ECPrivateKeySpec(BigInteger(1, privateKey), curve)))
            doPhase(factory.generatePublic(ECPublicKeySpec(ECPoint(x, y), curve)), true)
            generateSecret()
        }
    }

    private fun label(text: String): ByteArray = text.toByteArray() + 0

    /** RFC 5869, for outputs of one block. Android has no HKDF. */
    private fun hkdf(salt: ByteArray, secret: ByteArray, info: ByteArray, size: Int): ByteArray =
        hmac(hmac(salt, secret), info + 1).copyOf(size)

    private fun hmac(key: ByteArray, data: ByteArray): ByteArray =
        Mac.getInstance("HmacSHA256").apply { init(SecretKeySpec(key, algorithm)) }.doFinal(data)

    companion object {
        private const val AUTH_SIZE = 16
        private const val SALT_SIZE = 16
        private const val TAG_SIZE = 16
        private const val POINT_SIZE = 65

        /** After the salt, the record size and the length of the key. */
        private const val SENDER_OFFSET = SALT_SIZE + 4 + 1
        private const val HEADER_SIZE = SENDER_OFFSET + POINT_SIZE
        private const val LAST_RECORD: Byte = 2
        private val P256 = ECGenParameterSpec("secp256r1")

        fun generate(): Keys {
            val pair = KeyPairGenerator.getInstance("EC").apply { initialize(P256) }.generateKeyPair()
            return Keys(
                privateKey = (pair.private as ECPrivateKey).s.toByteArray(),
                // The X.509 encoding ends with the uncompressed point.
                publicKey = pair.public.encoded.takeLast(POINT_SIZE).toByteArray(),
                auth = ByteArray(AUTH_SIZE).also { SecureRandom().nextBytes(it) },
            )
        }
    }
}
