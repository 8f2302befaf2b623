import Testing

@testable import Carillon
@testable import CarillonExtension
@testable import UIKit
@testable import UserNotifications

/// These tests share the notification centre and the application.
@Suite(.serialized, .timeLimit(.minutes(1)))
enum PhoneTests {}

final class Service: CarillonNotificationService {
    var group = ""
    var title: String? = "Withdrawn"

    override var appGroup: String { group }
    override var withdrawnTitle: String? { title }
}

/// An installed app with its extension.
@MainActor
final class Phone {
    let cluster = Cluster()
    let center = UNUserNotificationCenter()
    let service = Service()
    var isSignedIn = true
    var tokens: [String] = []
    private let group = Directory()

    lazy var client: PushClient = {
        let client = PushClient(appGroup: group.url.path, sandbox: true) { [weak self] token in
            self?.tokens.append(token)
            return self?.isSignedIn == true ? try credential() : nil
        }
        client.transport = cluster
        client.onError = { _ in }
        return client
    }()

    init(isRegistered: Bool = true) async throws {
        UNUserNotificationCenter.instance = center
        UIApplication.shared = UIApplication()
        (service.group, service.transport) = (group.url.path, cluster)
        if isRegistered { try await register(in: directory) }
    }

    var directory: URL { try! Notifications.directory(appGroup: group.url.path) }

    var screen: [UNNotificationRequest] { center.with { $0.delivered } }
    var titles: [String] { screen.map(\.content.title).sorted() }

    func request(_ body: [String: Any]) -> UNNotificationRequest {
        let content = UNMutableNotificationContent()
        content.title = ((body["aps"] as? [String: Any])?["alert"] as? [String: String])?["title"] ?? ""
        (content.userInfo, content.sound) = (body, .default)
        let tag = (body["carillon"] as? [String: Any])?["tag"] as? String
        return UNNotificationRequest(identifier: tag ?? "collapse-id", content: content, trigger: nil)
    }

    /// Passes a wake through the extension, and shows the result as iOS does.
    @discardableResult
    func wake(_ body: [String: Any], meanwhile: () async -> Void = {}) async throws -> UNNotificationContent {
        let (request, contents, finished) = (request(body), Locked<[UNNotificationContent]>([]), Event())
        service.didReceive(request) { @Sendable content in
            contents.with { $0.append(content) }
            finished.fire()
        }
        await meanwhile()
        await finished.wait()
        service.serviceExtensionTimeWillExpire()
        try #require(contents.with { $0.count } == 1)
        let content = contents.with { $0[0] }
        let shown = UNNotificationRequest(identifier: request.identifier, content: content, trigger: nil)
        center.with { $0.delivered = $0.delivered.filter { $0.identifier != shown.identifier } + [shown] }
        return content
    }

    func tap(_ request: UNNotificationRequest, action: String = UNNotificationDefaultActionIdentifier) async throws {
        let response = UNNotificationResponse(notification: UNNotification(request: request), actionIdentifier: action)
        await withCheckedContinuation { finished in
            client.userNotificationCenter(center, didReceive: response) { finished.resume() }
        }
        try await client.refresh()
    }

    func present(_ request: UNNotificationRequest) async -> UNNotificationPresentationOptions {
        await withCheckedContinuation { options in
            client.userNotificationCenter(center, willPresent: .init(request: request)) {
                options.resume(returning: $0)
            }
        }
    }
}
