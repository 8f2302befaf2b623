import Foundation
import FoundationNetworking

@testable import CarillonCore
@testable import CarillonExtension

func bytes(_ base64URL: String) -> Data {
    let text = base64URL.replacingOccurrences(of: "-", with: "+").replacingOccurrences(of: "_", with: "/")
    return Data(base64Encoded: text + String(repeating: "=", count: (4 - text.count % 4) % 4))!
}

/// The receiver of RFC 8291, section 5.
let exampleKeys = Keys(
    privateKey: bytes("q1dXpw3UpT5VOmu_cf_v6ih07Aems3njxI-JWgLcM94"),
    publicKey: bytes("BCVxsr7N_eNgVRqvHtD0zTZsEc6-VV-JvLexhqUzORcxaOzi6-AYWXvTBHm4bjyPjs7Vd8pZGH6SRpkNtoIAiw4"),
    auth: bytes("BTBZMqHH6r4Tts7J_aSIgg"))

let address = Address.apns(token: "ab", sandbox: true)

func credential(_ terminal: String = "phone") throws -> Credential {
    try Credential(terminal: terminal, username: "app", token: "credential", listeners: ["wss://a.test/mqtt"])
}

func push(_ id: Int, tag: String? = nil, expires: Int64 = 4_000_000_000_000, _ notification: String? = nil) -> Push {
    let json = """
        {"id": "\(id)", "topic": "t", "tag": "\(tag ?? "tag\(id)")", "urgent": false, "time": 0, "expires": \(expires),
         "notification": \(notification ?? #"{"title": "Message \#(id)"}"#)}
        """
    return try! JSONDecoder().decode(Push.self, from: Data(json.utf8))
}

func payload(_ id: Int, type: String = "x/y") -> Push {
    var payload = push(id, "null")
    (payload.payload, payload.contentType) = (Data(), type)
    return payload
}

/// The body of a request to APNs in the form `plain`.
func plain(_ push: Push) -> [String: Any] {
    let aps: [String: Any] = push.notification.map { ["alert": ["title": $0.title]] } ?? ["content-available": 1]
    return ["aps": aps, "carillon": try! JSONSerialization.jsonObject(with: JSONEncoder().encode(push))]
}

func signal(_ push: Push) -> [String: Any] {
    ["aps": ["alert": ["title": "New"]], "carillon": ["id": push.id, "tag": push.tag, "placeholder": "New"]]
}

final class Directory: Sendable {
    let url = FileManager.default.temporaryDirectory.appendingPathComponent("carillon-\(UUID())")

    deinit { try? FileManager.default.removeItem(at: url) }
}

/// Lets a test wait for something that has happened, or will.
struct Event {
    private let pair = AsyncStream.makeStream(of: Void.self)

    func fire() { pair.continuation.yield() }

    func wait() async { for await _ in pair.stream { return } }
}

/// An inbox in memory, with a clock that moves only when something sleeps.
final class Cluster: Transport {
    struct State {
        var now = ContinuousClock.now
        var pending: [Push] = []
        var recalled: [String] = []
        var reports: [String: [String]] = [:]
        var addresses: [String] = []
        var requests: [(request: Request, timeout: Duration)] = []
        /// Answers instead of the inbox, unless it returns nil.
        var intercept: @Sendable (Request) async throws -> Response? = { _ in nil }
    }

    let state = Locked(State())

    var now: ContinuousClock.Instant { state.with { $0.now } }
    var reports: [String: [String]] { state.with { $0.reports } }

    func sleep(until instant: ContinuousClock.Instant) { state.with { $0.now = instant } }

    func add(_ pushes: Push...) { state.with { $0.pending += pushes } }

    func recall(_ id: String) {
        state.with {
            $0.pending.removeAll { $0.id == id }
            $0.recalled.append(id)
        }
    }

    func intercept(_ answer: @escaping @Sendable (Request) async throws -> Response?) {
        state.with { $0.intercept = answer }
    }

    func cut() { intercept { _ in throw URLError(.notConnectedToInternet) } }

    func restore() { intercept { _ in nil } }

    func send(_ request: Request, timeout: Duration) async throws -> Response {
        let intercept = state.with {
            $0.requests.append((request, timeout))
            return $0.intercept
        }
        if let response = try await intercept(request) { return response }
        return state.with { state in
            switch (request.method, request.url.path) {
            case ("GET", _):
                let shown = request.url.query!.dropFirst("shown=".count).components(separatedBy: ",")
                let pushes = String(decoding: try! JSONEncoder().encode(state.pending), as: UTF8.self)
                return response(200, #"{"pushes": \#(pushes), "recalled": \#(state.recalled.filter(shown.contains))}"#)
            case ("POST", "/inbox:report"):
                let lists = try! JSONDecoder().decode([String: [String]].self, from: request.body!)
                state.reports.merge(lists, uniquingKeysWith: +)
                state.pending.removeAll { lists["delivered"]?.contains($0.id) == true }
                return response(200, #"{"known": 1}"#)
            case ("PUT", _):
                state.addresses.append(String(decoding: request.body!, as: UTF8.self))
                return response(200, #"{"secret": "secret"}"#)
            default: return response(200, "{}")
            }
        }
    }
}

func response(_ status: Int, _ body: String = #"{"error": "no"}"#, retryAfter: Int? = nil) -> Response {
    Response(status: status, body: Data(body.utf8), retryAfter: retryAfter)
}

/// Stores a registration with the example's keys.
func register(in directory: URL) async throws {
    try await Store(directory: directory, patience: .seconds(10)).update {
        $0.owner = "app/phone"
        $0.registration = Registration(
            urls: ["https://a.test"], secret: "secret", keys: exampleKeys, address: address, isMuted: false)
    }
}
