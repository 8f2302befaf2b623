internal import CryptoKit
import Foundation

/// The keys with which wakes are encrypted for this installation. They last as long as a login.
struct Keys: Codable, Equatable {
    let privateKey: Data
    let publicKey: Data
    let auth: Data

    static func generate() -> Keys {
        let key = P256.KeyAgreement.PrivateKey()
        let auth = SymmetricKey(size: .bits128).withUnsafeBytes { Data($0) }
        return Keys(privateKey: key.rawRepresentation, publicKey: key.publicKey.x963Representation, auth: auth)
    }

    var subscription: [String: String] { ["p256dh": base64URL(publicKey), "auth": base64URL(auth)] }

    /// Decrypts as in RFC 8291. The header has 16 bytes of salt, 4 of record size, 1 of length, and the sender's key.
    func decrypt(_ message: Data) -> Data? {
        let bytes = [UInt8](message)
        guard bytes.count > 86, bytes[20] == 65 else { return nil }
        let (salt, sender, record) = (Data(bytes[..<16]), Data(bytes[21..<86]), Data(bytes[86...]))
        guard let padded = try? open(record, salt: salt, sender: sender),
            let end = padded.lastIndex(where: { $0 != 0 }), padded[end] == 2
        else { return nil }
        return Data(padded[..<end])
    }

    private func open(_ record: Data, salt: Data, sender: Data) throws -> Data {
        let shared = try P256.KeyAgreement.PrivateKey(rawRepresentation: privateKey)
            .sharedSecretFromKeyAgreement(with: P256.KeyAgreement.PublicKey(x963Representation: sender))
        let info = Data("WebPush: info\0".utf8) + publicKey + sender
        let secret = shared.hkdfDerivedSymmetricKey(
            using: SHA256.self, salt: auth, sharedInfo: info, outputByteCount: 32)
        func derive(_ name: String, count: Int) -> SymmetricKey {
            let info = Data("Content-Encoding: \(name)\0".utf8)
            return HKDF<SHA256>.deriveKey(inputKeyMaterial: secret, salt: salt, info: info, outputByteCount: count)
        }
        let nonce = derive("nonce", count: 12).withUnsafeBytes { Data($0) }
        return try AES.GCM.open(AES.GCM.SealedBox(combined: nonce + record), using: derive("aes128gcm", count: 16))
    }
}

private func base64URL(_ data: Data) -> String {
    data.base64EncodedString()
        .replacingOccurrences(of: "+", with: "-")
        .replacingOccurrences(of: "/", with: "_")
        .replacingOccurrences(of: "=", with: "")
}
