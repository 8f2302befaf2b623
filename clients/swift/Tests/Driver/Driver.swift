import CarillonCore
import Foundation

/// The driver for clients/suite.
@main
actor Driver: PushHandler {
    private struct Message: Decodable {
        struct Params: Decodable {
            let store, kind, push, language, timeZone, endpoint: String?
            let button: Int?
            let muted: Bool?
            let body: Data?
        }

        let id: Int
        let method, error: String?
        let params: Params?
    }

    private struct Failure: Error { let reason: String }

    private var terminal: Terminal?
    private var lastID = 0
    private var waiting: [Int: CheckedContinuation<Data, any Error>] = [:]

    static func main() {
        let driver = Driver()
        while let line = readLine() { Task.detached { try await driver.receive(Data(line.utf8)) } }
    }

    func handle(_ push: Push) async throws -> Handling {
        _ = try await call("push", JSONSerialization.jsonObject(with: JSONEncoder().encode(push)))
        return .handled
    }

    func recall(id: String, tag: String) async throws {
        _ = try await call("recall", ["id": id, "tag": tag])
    }

    private func receive(_ line: Data) async throws {
        let decoder = JSONDecoder()
        decoder.keyDecodingStrategy = .convertFromSnakeCase
        let message = try decoder.decode(Message.self, from: line)
        let members = try JSONSerialization.jsonObject(with: line) as? [String: Any] ?? [:]
        guard let method = message.method, let params = message.params else {
            let result = try JSONSerialization.data(withJSONObject: members["result"] ?? [:])
            waiting.removeValue(forKey: message.id)?
                .resume(with: message.error.map { .failure(Failure(reason: $0)) } ?? .success(result))
            return
        }
        do {
            let result = try await serve(method, params, apns: (members["params"] as? [String: Any])?["apns"])
            try write(["id": message.id, "result": result])
        } catch {
            try write(["id": message.id, "error": "\(error)"])
        }
    }

    private func serve(_ method: String, _ params: Message.Params, apns: Any?) async throws -> [String: Any] {
        if method == "open", let store = params.store {
            terminal = Terminal(directory: URL(fileURLWithPath: store), handler: self, timeout: .seconds(30))
            return ["capabilities": ["inbox", "wake", "decryption", "apns"]]
        }
        guard let terminal else { throw Failure(reason: "open must come first") }
        switch method {
        case "register":
            let token = (apns as? String).map { Address.apns(token: $0, sandbox: false) }
            if let muted = params.muted { try await terminal.setMuted(muted) }
            try await terminal.register(token ?? .webPush(endpoint: params.endpoint ?? "")) { try await credential() }
        case "permission":
            try await terminal.setMuted(params.muted ?? false)
            // Like an app that returns from the system's settings.
            try? await terminal.fetch()
        case "report" where params.kind == "opened": try await terminal.opened(params.push ?? "", button: params.button)
        case "report": try await terminal.displayed(params.push ?? "")
        case "profile": try await terminal.setProfile(language: params.language, timeZone: params.timeZone)
        case "fetch": try await terminal.fetch()
        case "logout": try await terminal.logout()
        case "wake":
            guard let wake = params.body.map(Wake.init(webPush:)) ?? Wake(apns: apns as? [String: Any] ?? [:]) else {
                throw Failure(reason: "this is not a wake")
            }
            let result = await terminal.handle(wake)
            if let error = result.error { try FileHandle.standardError.write(contentsOf: Data("\(error)\n".utf8)) }
            return result.placeholder.map { ["placeholder": $0] } ?? [:]
        default: throw Failure(reason: "unknown method \(method)")
        }
        return [:]
    }

    private func credential() async throws -> Credential {
        try await Credential(json: call("credential", [:]))
    }

    private func call(_ method: String, _ params: Any) async throws -> Data {
        lastID += 1
        let id = lastID
        try write(["id": id, "method": method, "params": params])
        return try await withCheckedThrowingContinuation { waiting[id] = $0 }
    }

    private func write(_ message: [String: Any]) throws {
        try FileHandle.standardOutput.write(contentsOf: JSONSerialization.data(withJSONObject: message) + [10])
    }
}
