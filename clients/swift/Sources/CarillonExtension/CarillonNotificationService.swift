import CarillonCore
import Foundation
import UserNotifications

/// The base class of a notification service extension. It decrypts or fetches each wake's message, and reports it.
open class CarillonNotificationService: UNNotificationServiceExtension {
    /// The app group that the extension shares with its app. A subclass must override this.
    open var appGroup: String { "" }

    /// The title for a wake whose message must not be shown, because it is recalled, expired or for an earlier user.
    ///
    /// With Apple's entitlement to filter notifications, return nil to show nothing.
    open var withdrawnTitle: String? { "New notification" }

    package var transport: any Transport = HTTP()

    /// iOS may pass several requests to one instance.
    private let deliveries = Locked<[Delivery]>([])

    open override func didReceive(
        _ request: UNNotificationRequest,
        withContentHandler contentHandler: @escaping (UNNotificationContent) -> Void
    ) {
        guard let wake = Wake(apns: request.content.userInfo, identifier: request.identifier),
            let tag = wake.subject?.tag
        else { return contentHandler(request.content) }
        let directory: URL
        do {
            directory = try Notifications.directory(appGroup: appGroup)
        } catch {
            Notifications.log(error)
            return contentHandler(request.content)
        }
        let delivery = Delivery(tag: tag, request: request, withdrawnTitle: withdrawnTitle, handler: contentHandler)
        deliveries.with { $0 = $0.filter { !$0.isFinished } + [delivery] }
        delivery.start(wake, directory: directory, transport: transport)
    }

    open override func serviceExtensionTimeWillExpire() {
        for delivery in deliveries.with({ $0 }) { delivery.finish() }
    }
}
