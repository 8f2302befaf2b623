import Foundation

/// A push, which has either a ``notification`` or a ``payload``. It is encoded as in the inbox.
public struct Push: Codable, Equatable, Sendable {
    /// The id of the wakes of `carillon wake test`.
    package static let testID = "0"

    public let id: String
    public let topic: String
    public let isUrgent: Bool
    /// A notification is shown under this tag, so that a repetition or a newer push replaces it.
    public let tag: String
    public internal(set) var collapseKey: String?
    public internal(set) var notification: Notification?
    public internal(set) var payload: Data?
    public internal(set) var contentType: String?
    let timeMs: Int64
    let expiresMs: Int64

    public var time: Date { Date(timeIntervalSince1970: Double(timeMs) / 1000) }
    public var expires: Date { Date(timeIntervalSince1970: Double(expiresMs) / 1000) }

    var isRecall: Bool { contentType == "application/vnd.carillon.recall" }

    private enum CodingKeys: String, CodingKey {
        case id, topic, tag, notification, payload
        case isUrgent = "urgent"
        case collapseKey = "collapse_key"
        case contentType = "content_type"
        case timeMs = "time"
        case expiresMs = "expires"
    }

    /// What to show. All of it is plain text.
    public struct Notification: Codable, Equatable, Sendable {
        public internal(set) var title = ""
        public internal(set) var body: String?
        public internal(set) var link: String?
        public internal(set) var image: String?
        public internal(set) var data: [String: String] = [:]
        public internal(set) var badge: Int?
        /// A sound file in the app, or `none`.
        public internal(set) var sound: String?
        /// Android's notification channel.
        public internal(set) var channel: String?
        public internal(set) var thread: String?
        public internal(set) var interruption: Interruption?
        /// The buttons.
        public internal(set) var actions: [Action] = []
    }

    /// A button.
    public struct Action: Codable, Equatable, Sendable {
        public let id: String
        public let title: String
        public let link: String?
    }

    public enum Interruption: String, Codable, Sendable {
        case passive, active, critical
        case timeSensitive = "time-sensitive"
    }
}

extension Push.Notification {
    /// A sender can give any object a notification's content type, and that must not block the inbox.
    public init(from decoder: any Decoder) throws {
        let members = try decoder.container(keyedBy: CodingKeys.self)
        func member<Value: Decodable>(_ key: CodingKeys) -> Value? { try? members.decode(Value.self, forKey: key) }
        self.init(
            title: member(.title) ?? "", body: member(.body), link: member(.link), image: member(.image),
            data: member(.data) ?? [:], badge: member(.badge), sound: member(.sound), channel: member(.channel),
            thread: member(.thread), interruption: member(.interruption), actions: member(.actions) ?? [])
    }
}

/// Returns the value of a push's id. The inbox refuses a whole request for one invalid id, so none may be stored.
func number(ofID id: String) -> Int64? {
    id.utf8.allSatisfy { (48...57).contains($0) } ? Int64(id) : nil
}

/// The callbacks of a ``Terminal``. They run one at a time, also across the processes that share its directory.
///
/// A callback may report a push, but must not wait for the terminal's other methods.
public protocol PushHandler: Sendable {
    /// Shows or stores a push. If this throws, the push stays pending and comes again.
    func handle(_ push: Push) async throws -> Handling

    /// Removes what is shown under the tag of a recalled push.
    func recall(id: String, tag: String) async throws
}

/// What a ``PushHandler`` has done with a push.
public enum Handling: Sendable {
    /// The push is acknowledged.
    case handled
    /// The push is acknowledged, and reported as displayed.
    case displayed
    /// The push stays pending, for another process or a later fetch.
    case deferred
}
