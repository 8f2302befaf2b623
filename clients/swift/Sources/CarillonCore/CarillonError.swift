import Foundation

/// Why a call failed. No case holds a secret.
public enum CarillonError: Error, Equatable, LocalizedError, CustomStringConvertible {
    /// The terminal has no valid inbox secret, or its credential was refused. Register with a new credential.
    case notRegistered
    /// No node accepted the request in time. Nothing is lost, and a later call does the rest.
    case unavailable(String)
    /// A node refused the request with this HTTP status. Repeating it does not help.
    case refused(status: Int, reason: String)
    /// An argument or the app's set-up is wrong.
    case invalid(String)
    /// The store cannot be used, as before the first unlock after a restart.
    case store(String)

    public var description: String {
        switch self {
        case .notRegistered: "the terminal is not registered: register it with a new credential"
        case .unavailable(let problem): "the inbox is unavailable: \(problem)"
        case .refused(let status, let reason): "the inbox responded with \(status): \(reason)"
        case .invalid(let problem): problem
        case .store(let problem): "the store is unavailable: \(problem)"
        }
    }

    public var errorDescription: String? { description }
}
