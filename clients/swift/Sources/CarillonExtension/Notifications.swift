@_exported import CarillonCore
import Foundation
import UserNotifications

/// What the app and its extension do with the notification centre.
///
/// The centre's objects are not `Sendable`, so only plain values leave these functions.
package enum Notifications {
    private static let pushKey = "carillon_push"
    private static let placeholderKey = "carillon_placeholder"
    private static let buttonPrefix = "carillon.button."
    private static let categoryPrefix = "carillon.category."
    private static let categoriesMax = 100

    private static var center: UNUserNotificationCenter { .current() }

    package static func directory(appGroup: String) throws -> URL {
        guard let group = FileManager.default.containerURL(forSecurityApplicationGroupIdentifier: appGroup) else {
            throw CarillonError.invalid("add the app group '\(appGroup)' to the capabilities of app and extension")
        }
        return group.appendingPathComponent("Library/Application Support/Carillon", isDirectory: true)
    }

    package static func log(_ error: any Error) {
        NSLog("Carillon: " + "\(error)".replacingOccurrences(of: "%", with: "%%"))
    }

    // MARK: Permission

    package static func requestPermission(_ options: UNAuthorizationOptions) async throws -> Bool {
        try await center.requestAuthorization(options: options)
    }

    package static func isMuted() async -> Bool {
        let status = await center.notificationSettings().authorizationStatus
        return status == .denied || status == .notDetermined
    }

    // MARK: Content

    /// - Parameter base: the wake's own content, which keeps what an override has added.
    static func content(of push: Push, base: UNNotificationContent? = nil) -> UNMutableNotificationContent {
        let content = base?.mutableCopy() as? UNMutableNotificationContent ?? UNMutableNotificationContent()
        guard let shown = push.notification else { return content }
        content.title = shown.title
        content.body = shown.body ?? ""
        content.sound = sound(of: shown)
        if let badge = shown.badge { content.badge = NSNumber(value: badge) }
        if let thread = shown.thread { content.threadIdentifier = thread }
        if let category = category(of: shown) { content.categoryIdentifier = category }
        switch shown.interruption {
        case .passive: content.interruptionLevel = .passive
        case .active: content.interruptionLevel = .active
        case .timeSensitive: content.interruptionLevel = .timeSensitive
        case .critical: content.interruptionLevel = .critical
        case nil: break
        }
        content.userInfo[pushKey] = (try? JSONEncoder().encode(push)).map { String(decoding: $0, as: UTF8.self) }
        return content
    }

    /// Marks content as a placeholder, which the next fetch removes.
    static func placeholder(_ base: UNNotificationContent) -> UNMutableNotificationContent {
        let content = base.mutableCopy() as? UNMutableNotificationContent ?? UNMutableNotificationContent()
        content.userInfo[placeholderKey] = true
        return content
    }

    static func silenced(_ content: UNMutableNotificationContent) -> UNMutableNotificationContent {
        (content.sound, content.badge, content.interruptionLevel) = (nil, nil, .passive)
        return content
    }

    /// Returns the push from which the library has made this content.
    package static func push(in content: UNNotificationContent) -> Push? {
        (content.userInfo[pushKey] as? String).flatMap { try? JSONDecoder().decode(Push.self, from: Data($0.utf8)) }
    }

    package static func isOurs(_ userInfo: [AnyHashable: Any]) -> Bool {
        [pushKey, placeholderKey, "carillon", "carillon_id"].contains { userInfo[$0] != nil }
    }

    /// Returns a button's position from 1.
    package static func button(ofAction identifier: String) -> Int? {
        identifier.hasPrefix(buttonPrefix) ? Int(identifier.dropFirst(buttonPrefix.count)) : nil
    }

    private static func sound(of shown: Push.Notification) -> UNNotificationSound? {
        guard shown.sound != "none", shown.interruption != .passive else { return nil }
        let isCritical = shown.interruption == .critical
        guard let name = shown.sound.map({ UNNotificationSoundName($0) }) else {
            return isCritical ? UNNotificationSound.defaultCritical : UNNotificationSound.default
        }
        return isCritical ? UNNotificationSound.criticalSoundNamed(name) : UNNotificationSound(named: name)
    }

    private static func category(of shown: Push.Notification) -> String? {
        shown.actions.isEmpty ? nil : categoryPrefix + shown.actions.map(\.title).joined(separator: "\n")
    }

    // MARK: The screen

    package static func show(_ push: Push) async throws -> Handling {
        guard await !isMuted() else { return .handled }
        await registerButtons(of: push)
        try await center.add(UNNotificationRequest(identifier: push.tag, content: content(of: push), trigger: nil))
        return .displayed
    }

    /// iOS takes a notification's buttons from a category that was registered before. The app's own categories stay.
    static func registerButtons(of push: Push) async {
        guard let shown = push.notification, let identifier = category(of: shown) else { return }
        var categories = await center.notificationCategories()
        guard !categories.contains(where: { $0.identifier == identifier }) else { return }
        if categories.filter({ $0.identifier.hasPrefix(categoryPrefix) }).count >= categoriesMax {
            let used = await center.deliveredNotifications().map(\.request.content.categoryIdentifier)
            categories = categories.filter { !$0.identifier.hasPrefix(categoryPrefix) || used.contains($0.identifier) }
        }
        let actions = zip(1...3, shown.actions).map { position, action in
            UNNotificationAction(identifier: "\(buttonPrefix)\(position)", title: action.title, options: .foreground)
        }
        categories.insert(UNNotificationCategory(identifier: identifier, actions: actions, intentIdentifiers: []))
        center.setNotificationCategories(categories)
        // Setting has no completion handler, so a read waits for it.
        _ = await center.notificationCategories()
    }

    /// Returns the push that is on the screen under a tag.
    static func delivered(tag: String) async -> Push? {
        guard
            let request = await center.deliveredNotifications().first(where: { $0.request.identifier == tag })?.request
        else { return nil }
        return push(in: request.content) ?? Wake(apns: request.content.userInfo, identifier: tag)?.plainPush
    }

    package static func remove(tag: String) {
        center.removeDeliveredNotifications(withIdentifiers: [tag])
    }

    package static func removeAll() async {
        let ours = await center.deliveredNotifications().map(\.request).filter { isOurs($0.content.userInfo) }
        center.removeDeliveredNotifications(withIdentifiers: ours.map(\.identifier))
        try? await center.setBadgeCount(0)
    }

    /// Returns the tags under which placeholders are shown.
    package static func placeholders() async -> Set<String> {
        let requests = await center.deliveredNotifications().map(\.request)
        return Set(requests.filter { $0.content.userInfo[placeholderKey] != nil }.map(\.identifier))
    }

    /// Removes placeholders from before a complete fetch, except those that it has replaced with their message.
    package static func remove(placeholders: Set<String>, terminal: Terminal) async throws {
        guard !placeholders.isEmpty else { return }
        // The centre may not yet list a message that has just been added.
        let stale = try await self.placeholders().intersection(placeholders).subtracting(terminal.shownTags)
        center.removeDeliveredNotifications(withIdentifiers: Array(stale))
    }
}
