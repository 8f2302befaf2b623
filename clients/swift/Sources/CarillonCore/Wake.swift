import Foundation

/// What a push service delivers.
public struct Wake: Sendable {
    enum Content: Equatable {
        case push(Push)
        case signal(Signal)
    }

    struct Signal: Decodable, Equatable {
        let id, tag, placeholder: String
    }

    /// What the service could read. It is nil if that is malformed.
    private let readable: Content?
    private let sealed: Data?

    /// Reads the body of a request to APNs, which is a notification's `userInfo`. Returns nil for another sender's.
    ///
    /// - Parameter identifier: the notification's identifier. It is the only place where a native wake has its tag.
    public init?(apns body: [AnyHashable: Any], identifier: String? = nil) {
        sealed = (body["carillon_sealed"] as? String).flatMap { Data(base64Encoded: $0) }
        if let text = body["carillon"] as? String {
            readable = Self.parse(Data(text.utf8))
        } else if let object = body["carillon"] {
            let isValid = JSONSerialization.isValidJSONObject(object)
            readable = isValid ? (try? JSONSerialization.data(withJSONObject: object)).flatMap(Self.parse) : nil
        } else if let id = body["carillon_id"] as? String {
            readable = Push(native: body, id: id, tag: identifier ?? id).map(Content.push)
        } else {
            return nil
        }
    }

    /// Takes the encrypted body of a Web Push message.
    public init(webPush body: Data) {
        (readable, sealed) = (nil, body)
    }

    /// The push's id and tag, if the service could read them.
    package var subject: (id: String, tag: String)? {
        switch readable {
        case .push(let push): (push.id, push.tag)
        case .signal(let signal): (signal.id, signal.tag)
        case nil: nil
        }
    }

    /// The push of a plain or native wake, which iOS can show without the library.
    package var plainPush: Push? {
        if case .push(let push) = readable { push } else { nil }
    }

    func content(keys: Keys?) -> Content? {
        sealed.flatMap { keys?.decrypt($0) }.flatMap(Self.parse) ?? readable
    }

    private static func parse(_ json: Data) -> Content? {
        struct Declarative: Decodable {
            struct Notification: Decodable { let data: Push }
            let notification: Notification
        }
        func read<Value: Decodable>(_ type: Value.Type) -> Value? { try? JSONDecoder().decode(type, from: json) }
        if let push = read(Push.self) ?? read(Declarative.self)?.notification.data {
            return number(ofID: push.id) == nil ? nil : .push(push)
        }
        return read(Signal.self).flatMap { number(ofID: $0.id) == nil ? nil : .signal($0) }
    }
}

extension Push {
    /// Reads a wake for a native address, in the platform's format or in OneSignal's. It has no topic and no times.
    fileprivate init?(native body: [AnyHashable: Any], id: String, tag: String) {
        guard number(ofID: id) != nil, let aps = body["aps"] as? [String: Any],
            let alert = aps["alert"] as? [String: Any], let title = alert["title"] as? String
        else { return nil }
        var shown = Notification(title: title, body: alert["body"] as? String)
        shown.badge = aps["badge"] as? Int
        shown.thread = aps["thread-id"] as? String
        shown.interruption = (aps["interruption-level"] as? String).flatMap(Interruption.init)
        let sound = aps["sound"] as? String ?? (aps["sound"] as? [String: Any])?["name"] as? String ?? "none"
        shown.sound = sound == "default" ? nil : sound
        if let custom = body["custom"] as? [String: Any] {
            shown.link = custom["u"] as? String
            shown.image = (body["att"] as? [String: Any])?["id"] as? String
            shown.data = (custom["a"] as? [String: Any] ?? [:]).compactMapValues { $0 as? String }
            shown.actions = (body["buttons"] as? [[String: Any]] ?? []).compactMap { button in
                guard let id = button["i"] as? String, let title = button["n"] as? String else { return nil }
                return Action(id: id, title: title, link: button["u"] as? String)
            }
        } else {
            shown.link = body["link"] as? String
            shown.image = body["image"] as? String
            for case (let key as String, let value as String) in body {
                let isOfFCM = key.hasPrefix("google.") || key.hasPrefix("gcm.")
                if !isOfFCM && !["link", "image", "carillon_id"].contains(key) { shown.data[key] = value }
            }
        }
        let now = Int64(Date().timeIntervalSince1970 * 1000)
        let longestLifetime: Int64 = 28 * 86_400_000
        self.init(
            id: id, topic: "notifications", isUrgent: false, tag: tag, notification: shown, timeMs: now,
            expiresMs: now + longestLifetime)
    }
}
