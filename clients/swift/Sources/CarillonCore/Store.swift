import Foundation

/// Keeps the ``State`` in one file, which an app and its extension share. Each change replaces the file atomically.
actor Store {
    /// In the order in which they are taken.
    enum Lock: String {
        /// Held from the check for a duplicate until the id is stored.
        case handling
        /// Each registration voids the previous secret, so they must be stored in the order of their requests.
        case registering
        case writing
    }

    /// An extension runs while the phone is locked.
    private static let protection = Data.WritingOptions.completeFileProtectionUntilFirstUserAuthentication

    private let directory: URL
    private let patience: Duration
    private var cached = (json: Data(), state: State())

    /// - Parameter patience: how long to wait for a lock.
    init(directory: URL, patience: Duration) {
        (self.directory, self.patience) = (directory, patience)
    }

    private var file: URL { directory.appendingPathComponent("state.json") }

    /// A damaged file counts as empty, because the app can register again. A file that cannot be read does not.
    func read() throws -> State {
        let json: Data
        do {
            json = try Data(contentsOf: file)
        } catch CocoaError.fileReadNoSuchFile {
            return State()
        } catch {
            throw CarillonError.store(error.localizedDescription)
        }
        if json != cached.json { cached = (json, (try? JSONDecoder().decode(State.self, from: json)) ?? State()) }
        return cached.state
    }

    func update(_ change: @Sendable (inout State) -> Void) async throws {
        let descriptor = try await acquire(.writing)
        defer { close(descriptor) }
        let before = try read()
        var state = before
        change(&state)
        guard state != before else { return }
        do {
            let json = try JSONEncoder().encode(state)
            let partial = file.appendingPathExtension("partial")
            try json.write(to: partial, options: Self.protection)
            try FileHandle(forWritingTo: partial).synchronize()
            guard rename(partial.path, file.path) == 0 else { throw POSIXError(.init(rawValue: errno) ?? .EIO) }
            cached = (json, state)
        } catch {
            throw CarillonError.store(error.localizedDescription)
        }
    }

    /// iOS kills a process that is suspended while it holds such a lock, so callers must keep theirs running.
    func holding<Value: Sendable>(_ lock: Lock, _ work: @Sendable () async throws -> Value) async throws -> Value {
        let descriptor = try await acquire(lock)
        defer { close(descriptor) }
        return try await work()
    }

    /// Polls, because a blocking `flock` can be neither bounded nor cancelled.
    private func acquire(_ lock: Lock) async throws -> Int32 {
        let descriptor = try openFile(of: lock)
        let deadline = ContinuousClock.now + patience
        do {
            while flock(descriptor, LOCK_EX | LOCK_NB) != 0 {
                guard ContinuousClock.now < deadline else { throw CarillonError.store("\(lock).lock is held") }
                try await Task.sleep(for: .milliseconds(10))
            }
        } catch {
            close(descriptor)
            throw error
        }
        return descriptor
    }

    private func openFile(of lock: Lock) throws -> Int32 {
        let url = directory.appendingPathComponent("\(lock).lock")
        if !FileManager.default.fileExists(atPath: url.path) {
            do {
                try createDirectory()
                try Data().write(to: url, options: Self.protection)
            } catch {
                throw CarillonError.store(error.localizedDescription)
            }
        }
        let descriptor = open(url.path, O_RDWR | O_CLOEXEC)
        guard descriptor >= 0 else { throw CarillonError.store("\(lock).lock cannot be opened (error \(errno))") }
        return descriptor
    }

    private func createDirectory() throws {
        try FileManager.default.createDirectory(
            at: directory, withIntermediateDirectories: true, attributes: [.posixPermissions: 0o700])
        #if canImport(Darwin)
            // A phone that is restored from a backup must not take over the secret.
            var values = URLResourceValues()
            values.isExcludedFromBackup = true
            var url = directory
            try url.setResourceValues(values)
        #endif
    }
}
