import Foundation

enum Signature {
    /// Whether APNs gives this build tokens of its sandbox. An app from the App Store or TestFlight has no profile.
    static var usesSandbox: Bool {
        #if targetEnvironment(simulator)
            return true
        #else
            let url = Bundle.main.url(forResource: "embedded", withExtension: "mobileprovision")
            return url.flatMap { try? Data(contentsOf: $0) }.map(isForDevelopment) ?? false
        #endif
    }

    /// A provisioning profile is a property list in XML, inside a binary signature.
    static func isForDevelopment(profile: Data) -> Bool {
        String(decoding: profile, as: UTF8.self).filter { !$0.isWhitespace }
            .contains("<key>aps-environment</key><string>development</string>")
    }
}
