import Foundation

/// Receives the pushes of one installation, each once. Several terminals and processes may share a directory.
///
/// Methods throw a ``CarillonError``, or what the handler throws. Nothing is lost then: a later ``fetch()`` does the
/// rest.
public actor Terminal {
    /// What became of a wake.
    public struct WakeResult: Sendable {
        /// The text to show, if the wake's push could be neither decrypted nor fetched. The push stays pending.
        public internal(set) var placeholder: String?
        /// The first failure of the store, the handler or the fetch.
        public internal(set) var error: (any Error)?
        /// Whether the store or the handler has failed for the push that the wake carries.
        package var isUnhandled = false
    }

    private let store: Store
    private let handler: any PushHandler
    private let failover: Failover
    private let timeout: Duration
    private var logouts = 0

    /// - Parameters:
    ///   - directory: holds secrets, so it must be private to the app. It is created, and excluded from backups.
    ///   - handler: gets the pushes and recalls.
    ///   - timeout: how long a fetch or a change of the address may use the network, or wait for another.
    public init(directory: URL, handler: any PushHandler, timeout: Duration = .seconds(10)) {
        self.init(directory: directory, handler: handler, timeout: timeout, transport: HTTP())
    }

    package init(directory: URL, handler: any PushHandler, timeout: Duration, transport: any Transport) {
        // A logout must outwait a registration that uses all its time.
        store = Store(directory: directory, patience: timeout * 1.5)
        failover = Failover(transport: transport)
        (self.handler, self.timeout) = (handler, timeout)
    }

    /// False before the first registration, after a logout, and once a node has refused the inbox secret.
    public var isRegistered: Bool {
        get async throws { try await store.read().registration != nil }
    }

    // MARK: The address

    /// Registers the address, stores a new inbox secret, and fetches.
    ///
    /// Does nothing if `credential` returns nil, or if ``logout()`` is called before it returns.
    public func register(_ address: Address, credential: @Sendable () async throws -> Credential?) async throws {
        let logoutsBefore = logouts
        guard let credential = try await credential() else { return }
        let isRegistered = try await store.holding(.registering) {
            guard await logouts == logoutsBefore else { return false }
            let owner = "\(credential.username)/\(credential.terminal)"
            var state = try await store.read()
            state.claim(for: owner)
            let (keys, isMuted, urls) = (state.registration?.keys ?? .generate(), state.isMuted, credential.inboxURLs)
            let inbox = Inbox(failover: failover, urls: urls, token: credential.token, limit: failover.limit(timeout))
            let secret = try await inbox.register(address, keys: keys, isMuted: isMuted)
            try await store.update {
                $0.claim(for: owner)
                $0.isLoggedOut = false
                $0.registration = Registration(
                    urls: urls, secret: secret, keys: keys, address: address, isMuted: isMuted)
            }
            return true
        }
        // No wake comes for what was pushed while the terminal had no address.
        if isRegistered { try await fetch() }
    }

    /// Replaces the address without a credential if it has changed, and fetches.
    ///
    /// Set `force` once for each launch, because the cluster may have removed or suspended an unchanged address.
    public func update(_ address: Address, force: Bool = false) async throws {
        do {
            try await publish(address, force: force, within: failover.limit(timeout))
        } catch CarillonError.refused(let status, let reason) {
            // A refused address must not hold up the pushes and reports.
            try await fetch()
            throw CarillonError.refused(status: status, reason: reason)
        }
        try await fetch()
    }

    /// Stores whether the app lacks the permission to notify. The next registration or fetch tells the cluster.
    public func setMuted(_ isMuted: Bool) async throws {
        try await store.update { $0.isMuted = isMuted }
    }

    /// Forgets the secret and the keys, even if it then fails to remove the address from the cluster.
    public func logout() async throws {
        logouts += 1
        let registration = try await store.holding(.handling) {
            try await store.holding(.registering) {
                let registration = try await store.read().registration
                try await store.update {
                    ($0.registration, $0.isLoggedOut) = (nil, true)
                    $0.hide { _ in true }
                }
                return registration
            }
        }
        guard let registration else { return }
        let inbox = inbox(registration, failover.limit(timeout))
        do {
            try await sendReports(to: inbox)
            try await inbox.removeAddress()
        } catch CarillonError.notRegistered {
            // The back-end has already logged the terminal out.
        }
    }

    private func publish(_ address: Address?, force: Bool = false, within limit: Failover.Limit) async throws {
        try await store.holding(.registering) {
            try await withRegistration { known in
                let (address, isMuted) = (address ?? known.address, try await store.read().isMuted)
                guard force || address != known.address || isMuted != known.isMuted else { return }
                try await inbox(known, limit).update(address, keys: known.keys, isMuted: isMuted)
                try await store.update {
                    $0.registration?.address = address
                    $0.registration?.isMuted = isMuted
                }
            }
        }
    }

    // MARK: Reports

    /// Queues the report that a push was shown. The current or next ``fetch()`` sends it.
    public func displayed(_ id: String) async throws {
        try await queue(.displayed, id, button: nil)
    }

    /// Queues the report that the user opened a push, perhaps by the button at a position from 1.
    public func opened(_ id: String, button: Int? = nil) async throws {
        try await queue(.opened, id, button: button)
    }

    /// Reports a language and a time zone. Nil keeps a value, and "" removes it. A failed call is not queued.
    public func setProfile(language: String? = nil, timeZone: String? = nil) async throws {
        try await withRegistration {
            try await inbox($0, failover.limit(timeout)).setProfile(language: language, timeZone: timeZone)
        }
    }

    /// Reports the device's language and time zone, except one that the cluster does not know.
    public func setProfileFromDevice() async throws {
        for (language, timeZone) in [(Locale.preferredLanguages.first, nil), (nil, TimeZone.current.identifier)] {
            do {
                try await setProfile(language: language, timeZone: timeZone)
            } catch CarillonError.refused(status: 400, _) {
                continue
            }
        }
    }

    private func queue(_ kind: Report.Kind, _ id: String, button: Int?) async throws {
        guard number(ofID: id) != nil else { throw CarillonError.invalid("a push's id must be a decimal number") }
        guard (1...3).contains(button ?? 1) else { throw CarillonError.invalid("a button's position is 1, 2 or 3") }
        try await store.update { $0.queue(kind, id, button: button) }
    }

    private func sendReports(to inbox: Inbox) async throws {
        let reports = try await store.read().reports
        for start in stride(from: 0, to: reports.count, by: Inbox.idsMax) {
            let batch = Array(reports[start...].prefix(Inbox.idsMax))
            try await inbox.report(batch)
            try await store.update { $0.reports.removeAll(where: Set(batch).contains) }
        }
    }

    // MARK: Pushes

    /// Handles all pending pushes and recalls, and sends the queued reports.
    public func fetch() async throws {
        try await fetch(within: failover.limit(timeout))
    }

    /// Handles the push that a wake carries, and then fetches.
    ///
    /// - Parameter shortTimeout: replaces the terminal's timeout unless the wake's own push must be fetched.
    public func handle(_ wake: Wake, shortTimeout: Duration? = nil) async -> WakeResult {
        var result = WakeResult()
        var awaited: Wake.Signal?
        do {
            let state = try await store.read()
            guard !state.isLoggedOut else { return result }
            switch wake.content(keys: state.registration?.keys) {
            case .push(let push):
                try await whileLoggedIn(as: state.registration?.keys) { state in
                    // The device's clock may be wrong, so the fetch decides about a push that seems to have expired.
                    let isExpired = push.id != Push.testID && push.expires < Date()
                    if !isExpired && !state.isOvertaken(id: push.id, tag: push.tag) { try await deliver(push, state) }
                }
            case .signal(let signal) where signal.id == Push.testID: result.placeholder = signal.placeholder
            case .signal(let signal): awaited = state.awaits(signal) ? signal : nil
            case nil: break
            }
        } catch {
            (result.error, result.isUnhandled) = (error, true)
        }
        do {
            try await fetch(within: failover.limit(awaited == nil ? shortTimeout ?? timeout : timeout))
        } catch {
            result.error = result.error ?? error
            if let awaited, (try? await store.read().awaits(awaited)) ?? true {
                result.placeholder = awaited.placeholder
            }
        }
        return result
    }

    /// Takes a wake that the system has shown by itself as handled and displayed, and returns its push.
    package func adopt(_ wake: Wake) async throws -> Push? {
        let keys = try await store.read().registration?.keys
        guard case .push(let push) = wake.content(keys: keys) else { return nil }
        let isAdopted: Bool? = try await whileLoggedIn(as: keys) { _ in
            try await store.update {
                if !$0.isOvertaken(id: push.id, tag: push.tag) { $0.record(push) }
                $0.queue(.delivered, push.id)
                $0.queue(.displayed, push.id)
            }
            return true
        }
        return isAdopted == nil ? nil : push
    }

    /// Whether a handled push must no longer be shown, because of a recall, a newer push or a logout.
    package func isWithdrawn(_ id: String) async throws -> Bool {
        let state = try await store.read()
        return state.isLoggedOut || state.handled.contains { $0.id == id && !$0.isShown }
    }

    package var shownTags: [String] {
        get async throws { try await store.read().handled.filter(\.isShown).map(\.tag) }
    }

    /// Returns the notification that is shown under a tag, if it is one of the last.
    package func recent(tag: String) async throws -> Push? {
        try await store.read().recent.last { $0.tag == tag }
    }

    private func fetch(within limit: Failover.Limit) async throws {
        try await withRegistration { try await readPages(of: inbox($0, limit), keys: $0.keys) }
        let state = try await store.read()
        if state.registration?.isMuted == !state.isMuted { try await publish(nil, within: limit) }
    }

    private func readPages(of inbox: Inbox, keys: Keys) async throws {
        // Reports go first, because a cluster whose delivery is paused refuses only the fetch.
        try await sendReports(to: inbox)
        let before = try await store.read()
        var page = try await inbox.firstPage(shown: before.shown)
        var failure: (any Error)?
        var hasRecall = false
        while true {
            for id in page.recalled {
                failure = try await attempt(as: keys) { try await recall(id, $0) } ?? failure
            }
            for push in page.pushes where number(ofID: push.id) != nil {
                hasRecall = hasRecall || push.isRecall
                // A wake can overtake a page. A push that a later fetch still returns is really pending.
                let wasOvertaken = before.isOvertaken(id: push.id, tag: push.tag)
                let failed = try await attempt(as: keys) {
                    if wasOvertaken || !$0.isOvertaken(id: push.id, tag: push.tag) { try await deliver(push, $0) }
                }
                failure = failed ?? failure
            }
            try await sendReports(to: inbox)
            guard let cursor = page.next else { break }
            page = try await inbox.page(at: cursor)
        }
        if hasRecall {
            // The recall may have come after the first page.
            for id in try await inbox.firstPage(shown: store.read().shown).recalled {
                failure = try await attempt(as: keys) { try await recall(id, $0) } ?? failure
            }
        }
        if let failure { throw failure }
    }

    /// Returns a handler's failure instead of throwing it, so that one push does not block those behind it.
    private func attempt(as keys: Keys, _ work: @Sendable (State) async throws -> Void) async throws -> (any Error)? {
        try Task.checkCancellation()
        do {
            try await whileLoggedIn(as: keys, work)
            return nil
        } catch CarillonError.store(let problem) {
            throw CarillonError.store(problem)
        } catch {
            return error
        }
    }

    private func deliver(_ push: Push, _ state: State) async throws {
        let isNew = !push.isRecall && !state.hasHandled(push.id)
        let handling = isNew ? try await handler.handle(push) : .handled
        guard handling != .deferred else { return }
        try await store.update {
            if isNew { $0.record(push) }
            $0.queue(.delivered, push.id)
            if handling == .displayed { $0.queue(.displayed, push.id) }
        }
    }

    private func recall(_ id: String, _ state: State) async throws {
        guard let tag = state.handled.first(where: { $0.id == id && $0.isShown })?.tag else { return }
        try await handler.recall(id: id, tag: tag)
        try await store.update { $0.hide { $0 == tag } }
    }

    /// Keeps what arrived before a logout from the next user. Without keys, it was not meant for one login.
    @discardableResult
    private func whileLoggedIn<Value: Sendable>(
        as keys: Keys?, _ work: @Sendable (State) async throws -> Value
    ) async throws -> Value? {
        try await store.holding(.handling) {
            let state = try await store.read()
            guard !state.isLoggedOut, keys == nil || keys == state.registration?.keys else { return nil }
            return try await work(state)
        }
    }

    private func withRegistration(_ work: @Sendable (Registration) async throws -> Void) async throws {
        guard let registration = try await store.read().registration else { throw CarillonError.notRegistered }
        do {
            try await work(registration)
        } catch CarillonError.notRegistered {
            try await store.update { if $0.registration?.secret == registration.secret { $0.registration = nil } }
            throw CarillonError.notRegistered
        }
    }

    private nonisolated func inbox(_ registration: Registration, _ limit: Failover.Limit) -> Inbox {
        Inbox(failover: failover, urls: registration.urls, token: registration.secret, limit: limit)
    }
}

extension State {
    fileprivate var shown: [String] { handled.filter(\.isShown).suffix(Inbox.idsMax).map(\.id) }

    fileprivate func awaits(_ signal: Wake.Signal) -> Bool {
        !isLoggedOut && !hasHandled(signal.id) && !isOvertaken(id: signal.id, tag: signal.tag)
    }
}
