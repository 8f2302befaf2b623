import CarillonCore
import Foundation
import UserNotifications

/// Decides what iOS shows for one wake, which replaces whatever is shown under its tag.
///
/// iOS may suspend the extension once it has the content, so reports and the fetch come before that, with short limits.
final class Delivery: PushHandler, Sendable {
    /// iOS allows about 30 seconds.
    private static let deadline = Duration.seconds(25)
    private static let fetchTimeout = Duration.seconds(15)
    /// How long the fetch, and then the image, may each hold up a message that is ready.
    private static let shortTimeout = Duration.seconds(4)
    /// An extension has 24 MB of memory.
    private static let imageSizeMax = 5 << 20

    private enum Outcome {
        /// The placeholder, or the text of a plain wake.
        case unchanged
        case message(Push)
        /// The message has alerted before.
        case repetition(Push)
        case placeholder
        case withdrawn
    }

    private struct Progress {
        let original: UNNotificationContent
        var handler: ((UNNotificationContent) -> Void)?
        var outcome = Outcome.unchanged
        var image: URL?
        var task: Task<Void, Never>?
    }

    private let tag: String
    private let withdrawnTitle: String?
    private let progress: Locked<Progress>

    init(
        tag: String, request: UNNotificationRequest, withdrawnTitle: String?,
        handler: @escaping (UNNotificationContent) -> Void
    ) {
        (self.tag, self.withdrawnTitle) = (tag, withdrawnTitle)
        progress = Locked(Progress(original: request.content, handler: handler))
    }

    var isFinished: Bool { progress.with { $0.handler == nil } }

    private var outcome: Outcome {
        get { progress.with { $0.outcome } }
        set { progress.with { $0.outcome = newValue } }
    }

    func start(_ wake: Wake, directory: URL, transport: any Transport) {
        let terminal = Terminal(directory: directory, handler: self, timeout: Self.fetchTimeout, transport: transport)
        let work = Task {
            await decide(wake, terminal)
            await downloadImage(transport)
        }
        progress.with { $0.task = work }
        // The work ends before iOS gets the content, because a suspended process must not hold the store's locks.
        let watchdog = Task {
            try await Task.sleep(for: Self.deadline)
            work.cancel()
        }
        Task {
            await work.value
            watchdog.cancel()
            finish()
        }
    }

    /// Gives iOS the best content so far, once.
    func finish() {
        let last = progress.with { progress in
            defer { (progress.handler, progress.task) = (nil, nil) }
            return progress
        }
        last.task?.cancel()
        last.handler?(content(last))
    }

    func handle(_ push: Push) async throws -> Handling {
        // Only the app can take other payloads.
        guard push.notification != nil else { return .deferred }
        guard push.tag == tag else { return try await Notifications.show(push) }
        await Notifications.registerButtons(of: push)
        let isInTime = progress.with {
            $0.outcome = .message(push)
            return $0.handler != nil
        }
        guard isInTime else { return .deferred }
        return await Notifications.isMuted() ? .handled : .displayed
    }

    func recall(id: String, tag: String) async throws {
        Notifications.remove(tag: tag)
        if tag == self.tag { outcome = .withdrawn }
    }

    private func decide(_ wake: Wake, _ terminal: Terminal) async {
        // This is the content if the time runs out, or if the store fails.
        if let id = wake.subject?.id, id != Push.testID, let shown = await shown(terminal) {
            if (Int64(shown.id) ?? 0) >= (Int64(id) ?? 0) { outcome = .repetition(shown) }
        }
        let placeholders = await Notifications.placeholders()
        let result = await terminal.handle(wake, shortTimeout: Self.shortTimeout)
        if let error = result.error {
            Notifications.log(error)
        } else {
            try? await Notifications.remove(placeholders: placeholders, terminal: terminal)
        }
        if case .message(let push) = outcome, (try? await terminal.isWithdrawn(push.id)) != true { return }
        if result.placeholder != nil {
            outcome = .placeholder
        } else if !result.isUnhandled {
            outcome = await shown(terminal).map(Outcome.repetition) ?? .withdrawn
        }
    }

    /// The centre may not yet list what has just been added, and the store keeps only the last few.
    private func shown(_ terminal: Terminal) async -> Push? {
        if let recent = try? await terminal.recent(tag: tag) { return recent }
        guard let delivered = await Notifications.delivered(tag: tag) else { return nil }
        return (try? await terminal.isWithdrawn(delivered.id)) == true ? nil : delivered
    }

    private func downloadImage(_ transport: any Transport) async {
        guard case .message(let push) = outcome, let url = push.notification?.image.flatMap({ URL(string: $0) }),
            url.scheme == "https",
            let image = try? await transport.send(
                Request(url: url, sizeMax: Self.imageSizeMax), timeout: Self.shortTimeout),
            image.status == 200,
            let suffix = ["image/jpeg": "jpg", "image/png": "png", "image/gif": "gif"][image.mediaType ?? ""]
        else { return }
        let file = FileManager.default.temporaryDirectory.appendingPathComponent("\(UUID().uuidString).\(suffix)")
        if (try? image.body.write(to: file)) != nil { progress.with { $0.image = file } }
    }

    private func content(_ progress: Progress) -> UNNotificationContent {
        switch progress.outcome {
        case .unchanged:
            return progress.original
        case .message(let push):
            let isOwn = Wake(apns: progress.original.userInfo)?.subject?.id == push.id
            let content = Notifications.content(of: push, base: isOwn ? progress.original : nil)
            if let file = progress.image, let image = try? UNNotificationAttachment(identifier: "image", url: file) {
                content.attachments = [image]
            }
            return content
        case .repetition(let push):
            return Notifications.silenced(Notifications.content(of: push))
        case .placeholder:
            return Notifications.placeholder(progress.original)
        case .withdrawn:
            let content = UNMutableNotificationContent()
            guard let withdrawnTitle else { return content }
            content.title = withdrawnTitle
            return Notifications.silenced(Notifications.placeholder(content))
        }
    }
}

final class Locked<Value>: @unchecked Sendable {
    private let lock = NSLock()
    private var value: Value

    init(_ value: Value) { self.value = value }

    func with<Result>(_ access: (inout Value) -> Result) -> Result { lock.withLock { access(&value) } }
}
