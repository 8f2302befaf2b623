import Foundation

struct Page: Decodable {
    let pushes: [Push]
    let recalled: [String]
    let next: String?
}

/// The inbox's requests. Those of one instance share one deadline.
struct Inbox {
    /// The most ids in one list of a request.
    static let idsMax = 100

    private struct Empty: Decodable {}

    let failover: Failover
    let urls: [String]
    let token: String
    let limit: Failover.Limit

    /// Returns the new secret. The token must be a credential.
    func register(_ address: Address, keys: Keys, isMuted: Bool) async throws -> String {
        struct Registered: Decodable { let secret: String }
        let response: Registered = try await call("PUT", "/inbox/address", body(address, keys, isMuted))
        return response.secret
    }

    func update(_ address: Address, keys: Keys, isMuted: Bool) async throws {
        let _: Empty = try await call("PUT", "/inbox/address", body(address, keys, isMuted))
    }

    func removeAddress() async throws {
        let _: Empty = try await call("DELETE", "/inbox/address")
    }

    func setProfile(language: String?, timeZone: String?) async throws {
        let values = ["language": language, "time_zone": timeZone].compactMapValues { $0 }
        let _: Empty = try await call("POST", "/inbox/profile", JSONEncoder().encode(values))
    }

    func firstPage(shown: [String]) async throws -> Page {
        try await call("GET", "/inbox?shown=" + shown.joined(separator: ","))
    }

    func page(at cursor: String) async throws -> Page {
        let allowed = CharacterSet.alphanumerics.union(CharacterSet(charactersIn: "-._~"))
        return try await call(
            "GET", "/inbox?cursor=" + (cursor.addingPercentEncoding(withAllowedCharacters: allowed) ?? ""))
    }

    func report(_ reports: [Report]) async throws {
        struct Confirmed: Decodable { let known: Int }
        let lists = Dictionary(grouping: reports, by: \.kind.rawValue).mapValues { $0.map(\.entry) }
        let _: Confirmed = try await call("POST", "/inbox:report", JSONEncoder().encode(lists))
    }

    private func body(_ address: Address, _ keys: Keys, _ isMuted: Bool) throws -> Data {
        var members: [String: Any] = ["keys": keys.subscription]
        if isMuted { members["muted"] = true }
        switch address {
        case .apns(let token, let sandbox):
            members["token"] = token
            members["sandbox"] = sandbox
            return try JSONSerialization.data(withJSONObject: ["apns": members])
        case .webPush(let endpoint):
            members["endpoint"] = endpoint
            return try JSONSerialization.data(withJSONObject: ["webpush": members])
        }
    }

    private func call<Value: Decodable>(_ method: String, _ path: String, _ body: Data? = nil) async throws -> Value {
        let requests = urls.compactMap { URL(string: $0 + path) }.map { url in
            var request = Request(url: url, sizeMax: 16 << 20)
            (request.method, request.token, request.body) = (method, token, body)
            return request
        }
        let response = try await failover.send(oneOf: requests, within: limit)
        guard let value = try? JSONDecoder().decode(Value.self, from: response) else {
            throw CarillonError.unavailable("its response is malformed; check for a proxy or captive portal")
        }
        return value
    }
}
