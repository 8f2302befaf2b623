#if canImport(UIKit)
    @_exported import CarillonCore
    import CarillonExtension
    import UIKit
    import UserNotifications

    /// Connects an app to Carillon. Create one in the app delegate, and pass the delegate's calls on to it.
    @available(iOSApplicationExtension, unavailable)
    @MainActor
    public final class PushClient: NSObject {
        /// Gets a credential from your back-end, or returns nil while nobody is signed in.
        ///
        /// The device token is in hexadecimal. With it, a back-end finds the terminal of an imported device.
        public typealias CredentialSource = @MainActor @Sendable (_ deviceToken: String) async throws -> Credential?

        /// Called when the user opens a notification, perhaps by a button. By default, iOS opens its link.
        public var onOpen: @MainActor (Push, Push.Action?) -> Void = { push, button in
            guard let link = button?.link ?? push.notification?.link, let url = URL(string: link) else { return }
            UIApplication.shared.open(url, options: [:], completionHandler: nil)
        }

        /// Stores a push that is not a notification. Such pushes stay pending if this is nil or throws.
        ///
        /// It must not wait for ``refresh()`` or ``logout()``.
        public var onPayload: (@MainActor (Push) async throws -> Void)?

        /// Called after a handled push was recalled, if the app and not its extension learns of that.
        public var onRecall: @MainActor (_ id: String) -> Void = { _ in }

        /// Called for a failure of work that the client has started by itself. By default, it is logged.
        public var onError: @MainActor (any Error) -> Void = { Notifications.log($0) }

        /// How notifications appear while the app is in the foreground.
        public var presentation: UNNotificationPresentationOptions = [.banner, .list, .sound, .badge]

        package var transport: any Transport = HTTP()

        private let appGroup: String
        private let isSandbox: Bool
        private let credential: CredentialSource
        private var opened: Terminal?
        private var observer: (any NSObjectProtocol)?
        private var deviceToken: String?
        private var isAddressDue = true
        private var lastRefresh: Task<Void, any Error>?
        private var waitingRefresh: Task<Void, any Error>?

        /// - Parameters:
        ///   - appGroup: the app group that the app shares with its extension.
        ///   - sandbox: whether the device token is for APNs' sandbox. By default, the app's signature says so.
        ///   - credential: called whenever the app runs and is not registered.
        public init(appGroup: String, sandbox: Bool? = nil, credential: @escaping CredentialSource) {
            self.appGroup = appGroup
            self.isSandbox = sandbox ?? Signature.usesSandbox
            self.credential = credential
            super.init()
        }

        /// Call this in `application(_:didFinishLaunchingWithOptions:)`. It asks iOS for the device token.
        ///
        /// The client becomes the notification centre's delegate, unless there is one.
        public func start() {
            guard observer == nil else { return }
            let center = UNUserNotificationCenter.current()
            if center.delegate == nil { center.delegate = self }
            observer = NotificationCenter.default.addObserver(
                forName: UIApplication.didBecomeActiveNotification, object: nil, queue: nil
            ) { @Sendable [weak self] _ in
                guard let self else { return }
                Task { @MainActor in await self.attempt { try await self.refresh() } }
            }
            UIApplication.shared.registerForRemoteNotifications()
        }

        /// Asks the user for the permission to notify, and returns whether the app has it. iOS asks only once.
        @discardableResult
        public func requestPermission(_ options: UNAuthorizationOptions = [.alert, .sound, .badge]) async throws -> Bool
        {
            let isGranted = try await Notifications.requestPermission(options)
            Task { await attempt { try await refresh() } }
            return isGranted
        }

        /// Call this in `application(_:didRegisterForRemoteNotificationsWithDeviceToken:)`.
        public func didRegister(deviceToken: Data) {
            self.deviceToken = deviceToken.map { String(format: "%02x", $0) }.joined()
            Task { await attempt { try await refresh() } }
        }

        /// Call this in `application(_:didReceiveRemoteNotification:fetchCompletionHandler:)`, for silent wakes.
        public func didReceive(_ userInfo: [AnyHashable: Any], completion: @escaping (UIBackgroundFetchResult) -> Void)
        {
            guard let wake = Wake(apns: userInfo) else { return completion(.noData) }
            // iOS and the extension show a wake that has an alert.
            let isSilent = (userInfo["aps"] as? [String: Any])?["alert"] == nil
            guard isSilent else { return completion(.noData) }
            Task { completion(await attempt { try await handle(wake) } ? .newData : .failed) }
        }

        /// Registers if necessary, tells the cluster of a new token or permission, and fetches.
        ///
        /// The client does this whenever the app becomes active. Call it after a user has signed in.
        public func refresh() async throws {
            if let waitingRefresh { return try await waitingRefresh.value }
            let previous = lastRefresh
            let task = Task {
                _ = await previous?.result
                waitingRefresh = nil
                try await protected { try await self.synchronize($0) }
            }
            (lastRefresh, waitingRefresh) = (task, task)
            try await task.value
        }

        /// Forgets the registration and removes Carillon's notifications, even if it then fails to tell the cluster.
        ///
        /// From now on, the credential callback must return nil, until the next user signs in.
        public func logout() async throws {
            try await protected { terminal in
                // The first removal does not wait for the network, and the second catches what was being shown.
                await Notifications.removeAll()
                do {
                    try await terminal.logout()
                } catch {
                    await Notifications.removeAll()
                    throw error
                }
                await Notifications.removeAll()
            }
        }

        /// Reports a language and a time zone. Nil keeps a value, and "" removes it. A failed call is not queued.
        public func setProfile(language: String? = nil, timeZone: String? = nil) async throws {
            try await protected { try await $0.setProfile(language: language, timeZone: timeZone) }
        }

        /// Reports the device's language and time zone.
        public func setProfileFromDevice() async throws {
            try await protected { try await $0.setProfileFromDevice() }
        }

        /// Whether a notification with this `userInfo` is from Carillon.
        public nonisolated static func owns(_ userInfo: [AnyHashable: Any]) -> Bool { Notifications.isOurs(userInfo) }

        private func synchronize(_ terminal: Terminal) async throws {
            try await terminal.setMuted(await Notifications.isMuted())
            let placeholders = await Notifications.placeholders()
            let address = deviceToken.map { Address.apns(token: $0, sandbox: isSandbox) }
            do {
                if let address {
                    try await terminal.update(address, force: isAddressDue)
                } else {
                    try await terminal.fetch()
                }
            } catch CarillonError.notRegistered {
                // Without a token, `didRegister` continues.
                guard let address, let deviceToken else { return UIApplication.shared.registerForRemoteNotifications() }
                try await terminal.register(address) { [credential] in try await credential(deviceToken) }
            }
            if address != nil { isAddressDue = false }
            try await Notifications.remove(placeholders: placeholders, terminal: terminal)
        }

        private func handle(_ wake: Wake) async throws {
            try await protected { terminal in
                try await terminal.setMuted(await Notifications.isMuted())
                if let error = await terminal.handle(wake).error { throw error }
            }
        }

        /// Keeps the app running during `work`, because iOS kills an app that is suspended with the store locked.
        private func protected(_ work: @escaping @MainActor @Sendable (Terminal) async throws -> Void) async throws {
            let terminal =
                try opened
                ?? Terminal(
                    directory: Notifications.directory(appGroup: appGroup), handler: Handler(client: self),
                    timeout: .seconds(10), transport: transport)
            opened = terminal
            let task = Task { try await work(terminal) }
            let background = BackgroundTask { task.cancel() }
            defer { background.end() }
            try await task.value
        }

        @discardableResult
        private func attempt(_ work: @MainActor () async throws -> Void) async -> Bool {
            do {
                try await work()
                return true
            } catch {
                onError(error)
                return false
            }
        }
    }

    // Not the async variants: a nonisolated one completes off the main thread, which crashes UIKit.
    @available(iOSApplicationExtension, unavailable)
    extension PushClient: UNUserNotificationCenterDelegate {
        public nonisolated func userNotificationCenter(
            _ center: UNUserNotificationCenter, willPresent notification: UNNotification,
            withCompletionHandler completionHandler: @escaping (UNNotificationPresentationOptions) -> Void
        ) {
            guard let shown = Shown(notification) else { return completionHandler([]) }
            let completion = Unchecked(value: completionHandler)
            Task { @MainActor in
                completion.value(shown.isPassive ? presentation.intersection([.list, .badge]) : presentation)
                guard shown.push == nil, let wake = shown.wake else { return }
                // The extension has not handled this wake.
                await attempt {
                    guard wake.plainPush != nil else { return try await handle(wake) }
                    try await protected { _ = try await $0.adopt(wake) }
                    try await refresh()
                }
            }
        }

        public nonisolated func userNotificationCenter(
            _ center: UNUserNotificationCenter, didReceive response: UNNotificationResponse,
            withCompletionHandler completionHandler: @escaping () -> Void
        ) {
            let button = Notifications.button(ofAction: response.actionIdentifier)
            guard response.actionIdentifier != UNNotificationDismissActionIdentifier,
                let shown = Shown(response.notification)
            else { return completionHandler() }
            let completion = Unchecked(value: completionHandler)
            Task { @MainActor in
                await attempt { try await protected { try await self.open(shown, button: button, $0) } }
                completion.value()
                await attempt { try await refresh() }
            }
        }

        private func open(_ shown: Shown, button: Int?, _ terminal: Terminal) async throws {
            var push = shown.push
            if push == nil, let wake = shown.wake { push = try await terminal.adopt(wake) }
            if let push {
                onOpen(push, zip(1..., push.notification?.actions ?? []).first { $0.0 == button }?.1)
            }
            if let id = push?.id ?? shown.wake?.subject?.id { try await terminal.opened(id, button: button) }
        }
    }

    /// iOS kills an app whose background task outlasts its expiry, and the app's callbacks may ignore a cancellation.
    @available(iOSApplicationExtension, unavailable)
    @MainActor
    private final class BackgroundTask {
        private var identifier: UIBackgroundTaskIdentifier?

        init(onExpiry: @escaping @Sendable () -> Void) {
            identifier = UIApplication.shared.beginBackgroundTask(withName: "Carillon") { [self] in
                onExpiry()
                end()
            }
        }

        func end() {
            if let identifier { UIApplication.shared.endBackgroundTask(identifier) }
            identifier = nil
        }
    }

    /// What the client needs of one of Carillon's notifications.
    private struct Shown: Sendable {
        /// Nil unless the library has made the notification.
        let push: Push?
        let wake: Wake?
        let isPassive: Bool

        init?(_ notification: UNNotification) {
            let content = notification.request.content
            guard Notifications.isOurs(content.userInfo) else { return nil }
            push = Notifications.push(in: content)
            wake = Wake(apns: content.userInfo, identifier: notification.request.identifier)
            isPassive = content.interruptionLevel == .passive
        }
    }

    /// Whether Apple's completion handlers are `Sendable` depends on the SDK's version.
    private struct Unchecked<Value>: @unchecked Sendable {
        let value: Value
    }

    @available(iOSApplicationExtension, unavailable)
    @MainActor
    private struct Handler: PushHandler {
        weak var client: PushClient?

        func handle(_ push: Push) async throws -> Handling {
            if push.notification != nil { return try await Notifications.show(push) }
            guard let onPayload = client?.onPayload else { return .deferred }
            try await onPayload(push)
            return .handled
        }

        func recall(id: String, tag: String) async throws {
            Notifications.remove(tag: tag)
            client?.onRecall(id)
        }
    }
#endif
