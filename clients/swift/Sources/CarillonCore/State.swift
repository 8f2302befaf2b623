import Foundation

struct Registration: Codable, Equatable {
    let urls: [String]
    let secret: String
    let keys: Keys
    /// What the cluster has confirmed.
    var address: Address
    var isMuted: Bool
}

struct Report: Codable, Hashable {
    enum Kind: String, Codable { case delivered, displayed, opened }

    let kind: Kind
    /// The push's id, perhaps followed by a slash and a button's position.
    let entry: String
}

/// All that a terminal remembers. The lists have their oldest entry first, and drop it when they are full.
struct State: Codable, Equatable {
    struct Handled: Codable, Equatable {
        let id: String
        let tag: String
        /// False once the push is recalled or replaced.
        var isShown = true
    }

    static let handledMax = 1_000
    static let reportsMax = 3 * handledMax
    static let recentMax = 20
    static let recentSizeMax = 8_192

    /// The app and terminal that the rest belongs to.
    var owner: String?
    var registration: Registration?
    var isLoggedOut = false
    var isMuted = false
    var handled: [Handled] = []
    var reports: [Report] = []
    /// The last notifications that are shown. iOS shows something for every wake, also for one that comes late.
    var recent: [Push] = []

    func hasHandled(_ id: String) -> Bool { handled.contains { $0.id == id } }

    /// The ids of one collapse key ascend in the order in which the pushes replace each other.
    func isOvertaken(id: String, tag: String) -> Bool {
        guard id != Push.testID, let own = number(ofID: id) else { return false }
        return handled.contains { $0.tag == tag && (number(ofID: $0.id) ?? 0) > own }
    }

    mutating func claim(for next: String) {
        if owner != nil && owner != next { self = State(isLoggedOut: isLoggedOut, isMuted: isMuted) }
        owner = next
    }

    mutating func record(_ push: Push) {
        guard push.id != Push.testID, !hasHandled(push.id) else { return }
        hide { $0 == push.tag }
        handled = (handled + [Handled(id: push.id, tag: push.tag)]).suffix(Self.handledMax)
        if push.notification != nil, let json = try? JSONEncoder().encode(push), json.count <= Self.recentSizeMax {
            recent = (recent + [push]).suffix(Self.recentMax)
        }
    }

    mutating func hide(where matches: (_ tag: String) -> Bool) {
        for index in handled.indices where matches(handled[index].tag) { handled[index].isShown = false }
        recent.removeAll { matches($0.tag) }
    }

    mutating func queue(_ kind: Report.Kind, _ id: String, button: Int? = nil) {
        let report = Report(kind: kind, entry: button.map { "\(id)/\($0)" } ?? id)
        guard id != Push.testID, !reports.contains(report) else { return }
        reports = (reports + [report]).suffix(Self.reportsMax)
    }
}
