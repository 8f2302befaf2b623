// The part of UIKit that the library and the manual's listing call. What is internal exists only for tests.

@_exported import Foundation
@_exported import FoundationNetworking

public enum UIBackgroundFetchResult: Sendable { case newData, noData, failed }

public struct UIBackgroundTaskIdentifier: Hashable, Sendable {
    public let rawValue: Int
}

@MainActor
open class UIResponder: NSObject {}

@MainActor
public class UIApplication: UIResponder {
    public struct LaunchOptionsKey: Hashable, Sendable {}
    public struct OpenExternalURLOptionsKey: Hashable, Sendable {}

    public internal(set) static var shared = UIApplication()
    public nonisolated static let didBecomeActiveNotification = Notification.Name("UIApplicationDidBecomeActive")

    var tokenRequests = 0
    var openedURLs: [URL] = []
    var backgroundTasks: [UIBackgroundTaskIdentifier: @MainActor @Sendable () -> Void] = [:]
    private var lastTask = 0

    public func registerForRemoteNotifications() { tokenRequests += 1 }

    public func open(
        _ url: URL, options: [OpenExternalURLOptionsKey: Any] = [:],
        completionHandler completion: (@MainActor @Sendable (Bool) -> Void)? = nil
    ) {
        openedURLs.append(url)
    }

    public func beginBackgroundTask(
        withName taskName: String?, expirationHandler handler: (@MainActor @Sendable () -> Void)? = nil
    ) -> UIBackgroundTaskIdentifier {
        lastTask += 1
        backgroundTasks[.init(rawValue: lastTask)] = handler
        return .init(rawValue: lastTask)
    }

    public func endBackgroundTask(_ identifier: UIBackgroundTaskIdentifier) { backgroundTasks[identifier] = nil }
}

/// These methods are optional on iOS. Here they are required, so that the compiler checks the listing's signatures.
@MainActor
public protocol UIApplicationDelegate: NSObjectProtocol {
    func application(
        _ application: UIApplication,
        didFinishLaunchingWithOptions launchOptions: [UIApplication.LaunchOptionsKey: Any]?
    ) -> Bool

    func application(_ application: UIApplication, didRegisterForRemoteNotificationsWithDeviceToken deviceToken: Data)

    func application(
        _ application: UIApplication, didReceiveRemoteNotification userInfo: [AnyHashable: Any],
        fetchCompletionHandler completionHandler: @escaping (UIBackgroundFetchResult) -> Void)
}

extension UIApplicationDelegate {
    public static func main() {}
}
