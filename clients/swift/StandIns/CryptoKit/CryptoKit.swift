// The part of CryptoKit that the library calls, on OpenSSL.

internal import COpenSSL
import Foundation

public enum CryptoKitError: Error {
    case incorrectParameterSize, authenticationFailure
    case underlyingCoreCryptoError(error: Int32)
}

public protocol HashFunction {}

public struct SHA256: HashFunction {}

public struct SymmetricKeySize: Sendable {
    public static let bits128 = SymmetricKeySize(bitCount: 128)
    public let bitCount: Int
}

public struct SymmetricKey: ContiguousBytes {
    let bytes: [UInt8]

    public init(size: SymmetricKeySize) { bytes = randomBytes(size.bitCount / 8) }

    public init<D: ContiguousBytes>(data: D) { bytes = data.withUnsafeBytes { Array($0) } }

    public func withUnsafeBytes<R>(_ body: (UnsafeRawBufferPointer) throws -> R) rethrows -> R {
        try bytes.withUnsafeBytes(body)
    }
}

public struct HKDF<H: HashFunction> {
    public static func deriveKey<Salt: DataProtocol, Info: DataProtocol>(
        inputKeyMaterial: SymmetricKey, salt: Salt, info: Info, outputByteCount: Int
    ) -> SymmetricKey {
        precondition(outputByteCount <= 32, "only one block is implemented")
        let block = hmac(key: hmac(key: Array(salt), inputKeyMaterial.bytes), Array(info) + [1])
        return SymmetricKey(data: Array(block.prefix(outputByteCount)))
    }
}

public struct SharedSecret {
    let key: SymmetricKey

    public func hkdfDerivedSymmetricKey<H: HashFunction, Salt: DataProtocol, SI: DataProtocol>(
        using hashFunction: H.Type, salt: Salt, sharedInfo: SI, outputByteCount: Int
    ) -> SymmetricKey {
        HKDF<H>.deriveKey(inputKeyMaterial: key, salt: salt, info: sharedInfo, outputByteCount: outputByteCount)
    }
}

public enum P256 {
    public enum KeyAgreement {
        public struct PublicKey {
            public let x963Representation: Data

            public init<Bytes: ContiguousBytes>(x963Representation: Bytes) throws {
                let bytes = x963Representation.withUnsafeBytes { Array($0) }
                self.x963Representation = try Data(multiply(bytes, by: [1]))
            }
        }

        public struct PrivateKey {
            public let rawRepresentation: Data
            public let publicKey: PublicKey

            public init(compactRepresentable: Bool = true) {
                while true {
                    if let key = try? Self(rawRepresentation: randomBytes(32)) {
                        self = key
                        return
                    }
                }
            }

            public init<Bytes: ContiguousBytes>(rawRepresentation: Bytes) throws {
                let scalar = rawRepresentation.withUnsafeBytes { Array($0) }
                guard scalar.count == 32 else { throw CryptoKitError.incorrectParameterSize }
                self.rawRepresentation = Data(scalar)
                publicKey = try PublicKey(x963Representation: multiply(nil, by: scalar))
            }

            public func sharedSecretFromKeyAgreement(with publicKeyShare: PublicKey) throws -> SharedSecret {
                let point = try multiply(Array(publicKeyShare.x963Representation), by: Array(rawRepresentation))
                return SharedSecret(key: SymmetricKey(data: Array(point[1...32])))
            }
        }
    }
}

public enum AES {
    public enum GCM {
        public struct SealedBox {
            let bytes: [UInt8]

            public init<D: DataProtocol>(combined: D) throws {
                guard combined.count >= 12 + 16 else { throw CryptoKitError.incorrectParameterSize }
                bytes = Array(combined)
            }
        }

        public static func open(_ sealedBox: SealedBox, using key: SymmetricKey) throws -> Data {
            guard key.bytes.count == 16 else { throw CryptoKitError.incorrectParameterSize }
            let context = EVP_CIPHER_CTX_new()
            defer { EVP_CIPHER_CTX_free(context) }
            let sealed = Array(sealedBox.bytes.dropFirst(12).dropLast(16))
            var tag = Array(sealedBox.bytes.suffix(16))
            var plain = [UInt8](repeating: 0, count: sealed.count + 1)
            var count: Int32 = 0
            guard EVP_DecryptInit_ex(context, EVP_aes_128_gcm(), nil, key.bytes, sealedBox.bytes) == 1,
                EVP_DecryptUpdate(context, &plain, &count, sealed, Int32(sealed.count)) == 1,
                EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_GCM_SET_TAG, 16, &tag) == 1,
                EVP_DecryptFinal_ex(context, &tag, &count) == 1
            else { throw CryptoKitError.authenticationFailure }
            return Data(plain.prefix(sealed.count))
        }
    }
}

private func randomBytes(_ count: Int) -> [UInt8] {
    (0..<count).map { _ in .random(in: .min ... .max) }
}

private func hmac(key: [UInt8], _ message: [UInt8]) -> [UInt8] {
    var digest = [UInt8](repeating: 0, count: 32)
    HMAC(EVP_sha256(), key, Int32(key.count), message, message.count, &digest, nil)
    return digest
}

/// Multiplies a point of P-256, or its generator. Throws if the point is not on the curve.
private func multiply(_ encoded: [UInt8]?, by scalar: [UInt8]) throws -> [UInt8] {
    let group = EC_GROUP_new_by_curve_name(NID_X9_62_prime256v1)
    let (point, product) = (EC_POINT_new(group), EC_POINT_new(group))
    let factor = BN_bin2bn(scalar, Int32(scalar.count), nil)
    defer {
        BN_clear_free(factor)
        EC_POINT_free(product)
        EC_POINT_free(point)
        EC_GROUP_free(group)
    }
    let isMultiplied =
        if let encoded {
            EC_POINT_oct2point(group, point, encoded, encoded.count, nil) == 1
                && EC_POINT_mul(group, product, nil, point, factor, nil) == 1
        } else {
            EC_POINT_mul(group, product, factor, nil, nil, nil) == 1
        }
    var bytes = [UInt8](repeating: 0, count: 65)
    guard isMultiplied, EC_POINT_point2oct(group, product, POINT_CONVERSION_UNCOMPRESSED, &bytes, 65, nil) == 65 else {
        throw CryptoKitError.underlyingCoreCryptoError(error: 0)
    }
    return bytes
}
