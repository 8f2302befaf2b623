import Foundation

/// What your back-end issues for a terminal.
public struct Credential: Sendable, CustomStringConvertible, CustomReflectable {
    public let terminal: String
    public let username: String
    let token: String
    let inboxURLs: [String]

    public init(terminal: String, username: String, token: String, listeners: [String]) throws {
        func origins(_ scheme: String, as http: String) -> [String] {
            listeners.compactMap { listener in
                guard var url = URLComponents(string: listener), url.scheme == scheme else { return nil }
                (url.scheme, url.user, url.password) = (http, nil, nil)
                (url.path, url.query, url.fragment) = ("", nil, nil)
                return url.string
            }
        }
        // A blocked TLS port must not make the terminal send its secret in clear.
        let secure = origins("wss", as: "https")
        inboxURLs = secure.isEmpty ? origins("ws", as: "http") : secure
        guard !inboxURLs.isEmpty else {
            throw CarillonError.invalid("the credential has no WebSocket listener: set mqtt.wss_address")
        }
        (self.terminal, self.username, self.token) = (terminal, username, token)
    }

    /// Reads one credential as the HTTP API returns it.
    public init(json: Data) throws {
        struct Members: Decodable {
            let terminal, username, token: String
            let listeners: [String]
        }
        guard let it = try? JSONDecoder().decode(Members.self, from: json) else {
            throw CarillonError.invalid("a credential must be JSON with terminal, username, token and listeners")
        }
        try self.init(terminal: it.terminal, username: it.username, token: it.token, listeners: it.listeners)
    }

    public var description: String { "Credential(\(terminal))" }

    /// Keeps the token out of `dump`.
    public var customMirror: Mirror { Mirror(self, children: ["terminal": terminal, "username": username]) }
}

/// Where a push service reaches this installation.
public enum Address: Codable, Equatable, Sendable {
    /// A device token in hexadecimal. Development builds have tokens of the sandbox.
    case apns(token: String, sandbox: Bool)
    case webPush(endpoint: String)
}
