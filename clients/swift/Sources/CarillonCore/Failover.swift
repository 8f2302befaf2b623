import Foundation

#if canImport(FoundationNetworking)
    import FoundationNetworking
#endif

/// Sends a request to one node after the other, until one accepts it or the time is up.
actor Failover {
    struct Limit {
        let total: Duration
        let deadline: ContinuousClock.Instant
    }

    private let transport: any Transport
    private var lastGoodNode: String?
    private var notBefore: ContinuousClock.Instant

    init(transport: any Transport) {
        self.transport = transport
        notBefore = transport.now
    }

    nonisolated func limit(_ total: Duration) -> Limit { Limit(total: total, deadline: transport.now + total) }

    /// Returns the response's body. Waits only if a node asks for that, so an offline device fails at once.
    func send(oneOf requests: [Request], within limit: Limit) async throws -> Data {
        var problem = "the time is up, or a node has asked to wait"
        while notBefore < limit.deadline {
            if notBefore > transport.now { try await transport.sleep(until: notBefore) }
            var retryAfter: Int?
            let (good, others) = (
                requests.filter { $0.node == lastGoodNode }, requests.filter { $0.node != lastGoodNode }
            )
            for request in good + others.shuffled() {
                try Task.checkCancellation()
                // A silent node must leave time for another.
                let timeout = min(limit.deadline - transport.now, limit.total / min(requests.count, 2))
                guard timeout > .zero else { break }
                let response: Response
                do {
                    response = try await transport.send(request, timeout: timeout)
                } catch {
                    try Task.checkCancellation()
                    problem = "\(request.node): \(describe(error))"
                    continue
                }
                if response.status == 200 {
                    lastGoodNode = request.node
                    return response.body
                }
                problem = try "\(request.node) \(describeTemporary(response))"
                retryAfter = response.retryAfter ?? retryAfter
                // All nodes share the terminal's rate limit.
                if response.status == 429 { break }
            }
            guard let retryAfter else { break }
            notBefore = transport.now + .seconds(min(max(retryAfter, 1), 3_600)) + .milliseconds(.random(in: 0..<500))
        }
        throw CarillonError.unavailable(problem)
    }

    /// Throws if the refusal is final. That of a proxy never is, so that its 401 does not cost the secret.
    private func describeTemporary(_ response: Response) throws -> String {
        struct Refusal: Decodable { let error: String }
        guard let reason = try? JSONDecoder().decode(Refusal.self, from: response.body).error else {
            return "responded with \(response.status), but not as an inbox does"
        }
        switch response.status {
        case 408, 429, 500...599: return "responded with \(response.status): \(reason)"
        case 401: throw CarillonError.notRegistered
        default: throw CarillonError.refused(status: response.status, reason: reason)
        }
    }

    private func describe(_ error: any Error) -> String {
        switch (error as? URLError)?.code {
        case .serverCertificateUntrusted?, .serverCertificateHasUnknownRoot?, .secureConnectionFailed?:
            "TLS failed; the inbox needs a certificate that phones trust, which `carillon doctor` checks"
        case .timedOut?: "no response in time"
        default: error.localizedDescription
        }
    }
}

extension Request {
    fileprivate var node: String { "\(url.host ?? "")\(url.port.map { ":\($0)" } ?? "")" }
}
