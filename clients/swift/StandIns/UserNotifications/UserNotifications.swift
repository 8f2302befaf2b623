// The part of UserNotifications that the library calls. As in Apple's SDK, the classes are not Sendable.
// What is internal exists only for tests.

@_exported import Foundation

public enum UNNotificationInterruptionLevel: Sendable { case passive, active, timeSensitive, critical }

public enum UNAuthorizationStatus: Sendable { case notDetermined, denied, authorized, provisional, ephemeral }

public struct UNAuthorizationOptions: OptionSet, Sendable {
    public static let badge = Self(rawValue: 1), sound = Self(rawValue: 2), alert = Self(rawValue: 4)
    public let rawValue: UInt
    public init(rawValue: UInt) { self.rawValue = rawValue }
}

public struct UNNotificationPresentationOptions: OptionSet, Sendable {
    public static let badge = Self(rawValue: 1), sound = Self(rawValue: 2)
    public static let list = Self(rawValue: 8), banner = Self(rawValue: 16)
    public let rawValue: UInt
    public init(rawValue: UInt) { self.rawValue = rawValue }
}

public struct UNNotificationActionOptions: OptionSet, Sendable {
    public static let foreground = Self(rawValue: 4)
    public let rawValue: UInt
    public init(rawValue: UInt) { self.rawValue = rawValue }
}

// swift-format-ignore: AlwaysUseLowerCamelCase
public let UNNotificationDefaultActionIdentifier = "com.apple.UNNotificationDefaultActionIdentifier"
// swift-format-ignore: AlwaysUseLowerCamelCase
public let UNNotificationDismissActionIdentifier = "com.apple.UNNotificationDismissActionIdentifier"

public struct UNNotificationSoundName {
    public let rawValue: String
    public init(_ rawValue: String) { self.rawValue = rawValue }
}

public class UNNotificationSound: NSObject {
    let name: String

    public init(named name: UNNotificationSoundName) { self.name = name.rawValue }

    public class var `default`: UNNotificationSound { .init(named: .init("(default)")) }
    public class var defaultCritical: UNNotificationSound { criticalSoundNamed(.init("(default)")) }

    public class func criticalSoundNamed(_ name: UNNotificationSoundName) -> UNNotificationSound {
        .init(named: .init("critical \(name.rawValue)"))
    }
}

public class UNNotificationAttachment: NSObject {
    public let url: URL

    public init(identifier: String, url: URL, options: [AnyHashable: Any]? = nil) throws { self.url = url }
}

public class UNNotificationContent: NSObject, NSMutableCopying {
    fileprivate struct Values {
        var title = "", body = "", threadIdentifier = "", categoryIdentifier = ""
        var badge: NSNumber?
        var sound: UNNotificationSound?
        var interruptionLevel = UNNotificationInterruptionLevel.active
        var attachments: [UNNotificationAttachment] = []
        var userInfo: [AnyHashable: Any] = [:]
    }

    fileprivate var values = Values()

    public var title: String { values.title }
    public var body: String { values.body }
    public var threadIdentifier: String { values.threadIdentifier }
    public var categoryIdentifier: String { values.categoryIdentifier }
    public var badge: NSNumber? { values.badge }
    public var sound: UNNotificationSound? { values.sound }
    public var interruptionLevel: UNNotificationInterruptionLevel { values.interruptionLevel }
    public var attachments: [UNNotificationAttachment] { values.attachments }
    public var userInfo: [AnyHashable: Any] { values.userInfo }

    public func mutableCopy(with zone: NSZone? = nil) -> Any {
        let copy = UNMutableNotificationContent()
        copy.values = values
        return copy
    }
}

public class UNMutableNotificationContent: UNNotificationContent {
    public override var title: String {
        get { values.title }
        set { values.title = newValue }
    }
    public override var body: String {
        get { values.body }
        set { values.body = newValue }
    }
    public override var threadIdentifier: String {
        get { values.threadIdentifier }
        set { values.threadIdentifier = newValue }
    }
    public override var categoryIdentifier: String {
        get { values.categoryIdentifier }
        set { values.categoryIdentifier = newValue }
    }
    public override var badge: NSNumber? {
        get { values.badge }
        set { values.badge = newValue }
    }
    public override var sound: UNNotificationSound? {
        get { values.sound }
        set { values.sound = newValue }
    }
    public override var interruptionLevel: UNNotificationInterruptionLevel {
        get { values.interruptionLevel }
        set { values.interruptionLevel = newValue }
    }
    public override var attachments: [UNNotificationAttachment] {
        get { values.attachments }
        set { values.attachments = newValue }
    }
    public override var userInfo: [AnyHashable: Any] {
        get { values.userInfo }
        set { values.userInfo = newValue }
    }
}

public class UNNotificationTrigger: NSObject {}

public class UNNotificationRequest: NSObject {
    public let identifier: String
    public let content: UNNotificationContent

    public init(identifier: String, content: UNNotificationContent, trigger: UNNotificationTrigger?) {
        (self.identifier, self.content) = (identifier, content)
    }
}

public class UNNotification: NSObject {
    public let request: UNNotificationRequest

    init(request: UNNotificationRequest) { self.request = request }
}

public class UNNotificationResponse: NSObject {
    public let notification: UNNotification
    public let actionIdentifier: String

    init(notification: UNNotification, actionIdentifier: String) {
        (self.notification, self.actionIdentifier) = (notification, actionIdentifier)
    }
}

public class UNNotificationAction: NSObject {
    public let identifier: String
    public let title: String

    public init(identifier: String, title: String, options: UNNotificationActionOptions = []) {
        (self.identifier, self.title) = (identifier, title)
    }
}

public class UNNotificationCategory: NSObject {
    public let identifier: String
    public let actions: [UNNotificationAction]

    public init(identifier: String, actions: [UNNotificationAction], intentIdentifiers: [String]) {
        (self.identifier, self.actions) = (identifier, actions)
    }
}

public class UNNotificationSettings: NSObject {
    public let authorizationStatus: UNAuthorizationStatus

    init(authorizationStatus: UNAuthorizationStatus) { self.authorizationStatus = authorizationStatus }
}

public protocol UNUserNotificationCenterDelegate: NSObjectProtocol {
    func userNotificationCenter(
        _ center: UNUserNotificationCenter, willPresent notification: UNNotification,
        withCompletionHandler completionHandler: @escaping @Sendable (UNNotificationPresentationOptions) -> Void)

    func userNotificationCenter(
        _ center: UNUserNotificationCenter, didReceive response: UNNotificationResponse,
        withCompletionHandler completionHandler: @escaping @Sendable () -> Void)
}

open class UNNotificationServiceExtension: NSObject {
    open func didReceive(
        _ request: UNNotificationRequest,
        withContentHandler contentHandler: @escaping (UNNotificationContent) -> Void
    ) {}

    open func serviceExtensionTimeWillExpire() {}
}

/// Like iOS, it replaces a notification that has the same identifier.
public class UNUserNotificationCenter: NSObject {
    struct Screen {
        var status = UNAuthorizationStatus.authorized
        var delivered: [UNNotificationRequest] = []
        var categories: Set<UNNotificationCategory> = []
        var badge: Int?
    }

    private struct NotAllowed: Error {}

    nonisolated(unsafe) static var instance = UNUserNotificationCenter()

    public weak var delegate: (any UNUserNotificationCenterDelegate)?
    private let lock = NSLock()
    private var screen = Screen()

    public class func current() -> UNUserNotificationCenter { instance }

    func with<Value>(_ change: (inout Screen) throws -> Value) rethrows -> Value {
        try lock.withLock { try change(&screen) }
    }

    public func requestAuthorization(options: UNAuthorizationOptions = []) async throws -> Bool {
        with {
            if $0.status == .notDetermined { $0.status = .authorized }
            return $0.status == .authorized
        }
    }

    public func notificationSettings() async -> UNNotificationSettings {
        .init(authorizationStatus: with { $0.status })
    }

    public func add(_ request: UNNotificationRequest) async throws {
        try with {
            guard $0.status == .authorized else { throw NotAllowed() }
            $0.delivered = $0.delivered.filter { $0.identifier != request.identifier } + [request]
        }
    }

    public func deliveredNotifications() async -> [UNNotification] { with { $0.delivered.map(UNNotification.init) } }

    public func removeDeliveredNotifications(withIdentifiers identifiers: [String]) {
        with { $0.delivered.removeAll { identifiers.contains($0.identifier) } }
    }

    public func notificationCategories() async -> Set<UNNotificationCategory> { with { $0.categories } }

    public func setNotificationCategories(_ categories: Set<UNNotificationCategory>) {
        with { $0.categories = categories }
    }

    public func setBadgeCount(_ newBadgeCount: Int) async throws { with { $0.badge = newBadgeCount } }
}

extension FileManager {
    /// Apple's Foundation has this. Here, a group's identifier is the path of its directory.
    public func containerURL(forSecurityApplicationGroupIdentifier groupIdentifier: String) -> URL? {
        groupIdentifier.hasPrefix("/") ? URL(fileURLWithPath: groupIdentifier) : nil
    }
}
