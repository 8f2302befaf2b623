import Foundation
import FoundationNetworking
import Testing

@testable import CarillonCore
@testable import CarillonExtension

@Suite(.timeLimit(.minutes(1)))
struct FailoverTests {
    let cluster = Cluster()
    let failover: Failover

    init() { failover = Failover(transport: cluster) }

    var hosts: [String?] { cluster.state.with { $0.requests.map(\.request.url.host) } }

    @discardableResult
    func send() async throws -> Data {
        let requests = ["a", "b", "c"].map { Request(url: URL(string: "https://\($0)/inbox")!, sizeMax: 99) }
        return try await failover.send(oneOf: requests, within: failover.limit(.seconds(10)))
    }

    @Test func theNodeThatLastAcceptedIsTriedFirst() async throws {
        cluster.intercept { $0.url.host == "b" ? response(200) : response(503) }
        try await send()
        cluster.state.with { $0.requests = [] }
        try await send()
        #expect(hosts == ["b"])
    }

    @Test func silentNodesEndAtTheDeadlineAndEachGetsHalfOfTheTime() async {
        cluster.intercept { [cluster] _ in
            cluster.state.with { $0.now += $0.requests.last!.timeout }
            throw URLError(.timedOut)
        }
        await #expect(throws: CarillonError.self) { try await send() }
        #expect(cluster.state.with { $0.requests.map(\.timeout) } == [.seconds(5), .seconds(5)])
    }

    @Test func aShortRetryAfterIsAwaited() async throws {
        let start = cluster.now
        cluster.intercept { [cluster] _ in cluster.now == start ? response(429, retryAfter: 2) : response(200) }
        try await send()
        #expect(hosts.count == 2)
        #expect(cluster.now - start >= .seconds(2))
    }

    @Test func aLongRetryAfterAlsoHoldsBackLaterCalls() async {
        cluster.intercept { _ in response(429, retryAfter: .max) }
        for _ in 0..<2 { await #expect(throws: CarillonError.self) { try await send() } }
        #expect(hosts.count == 1)
    }

    @Test func onlyTheInboxsOwn401CostsTheSecret() async {
        cluster.intercept { _ in response(401, "<html>") }
        await #expect(performing: { try await send() }, throws: { $0 as? CarillonError != .notRegistered })
        cluster.intercept { _ in response(401) }
        await #expect(throws: CarillonError.notRegistered) { try await send() }
    }

    @Test func anUntrustedCertificateIsNamedAsTheCause() async {
        cluster.intercept { _ in throw URLError(.serverCertificateUntrusted) }
        await #expect(performing: { try await send() }, throws: { "\($0)".contains("a certificate that phones trust") })
    }
}

@Suite(.timeLimit(.minutes(1)))
struct HTTPTests {
    /// Sends a request with a token to a server that writes `answer`, and then leaves the connection open.
    func exchange(_ answer: String, timeout: Duration = .seconds(30)) async throws -> Response {
        let listener = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
        var local = sockaddr_in()
        (local.sin_family, local.sin_addr.s_addr) = (sa_family_t(AF_INET), INADDR_LOOPBACK.bigEndian)
        var size = socklen_t(MemoryLayout<sockaddr_in>.size)
        let status = withUnsafeMutablePointer(to: &local) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                bind(listener, $0, size) | listen(listener, 1) | getsockname(listener, $0, &size)
            }
        }
        try #require(status == 0)
        Thread.detachNewThread {
            let connection = accept(listener, nil, nil)
            close(listener)
            var buffer = [UInt8](repeating: 0, count: 4_096)
            _ = read(connection, &buffer, buffer.count)
            _ = send(connection, answer, answer.utf8.count, Int32(MSG_NOSIGNAL))
            _ = read(connection, &buffer, buffer.count)
            close(connection)
        }
        var request = Request(url: URL(string: "http://127.0.0.1:\(local.sin_port.bigEndian)/")!, sizeMax: 10)
        request.token = "secret"
        return try await HTTP().send(request, timeout: timeout)
    }

    @Test func aResponseHasItsStatusBodyAndRetryAfter() async throws {
        let response = try await exchange("HTTP/1.1 429 Wait\r\nretry-after: 3\r\nContent-Length: 2\r\n\r\nno")
        #expect((response.status, response.body, response.retryAfter) == (429, Data("no".utf8), 3))
    }

    /// Foundation for Linux traps on a challenge without a parameter, which RFC 6750 does not allow.
    @Test func aBearerChallengeIsAnOrdinaryResponse() async throws {
        let head = "HTTP/1.1 401 No\r\nWWW-Authenticate: Bearer realm=\"carillon\"\r\nContent-Length: 0\r\n\r\n"
        #expect(try await exchange(head).status == 401)
    }

    @Test func aResponseThatIsTooLargeIsGivenUp() async {
        await #expect(
            performing: { try await exchange("HTTP/1.1 200 OK\r\nContent-Length: 11\r\n\r\n12345678901") },
            throws: { ($0 as? URLError)?.code == .dataLengthExceedsMaximum })
    }

    @Test func aResponseThatStallsEndsAtTheTimeout() async {
        await #expect(
            performing: {
                try await exchange("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n1", timeout: .milliseconds(50))
            },
            throws: { ($0 as? URLError)?.code == .timedOut })
    }

    @Test func aSecretDoesNotFollowARedirect() async throws {
        let answer = "HTTP/1.1 307 Moved\r\nLocation: /elsewhere\r\nContent-Length: 0\r\n\r\n"
        #expect(try await exchange(answer).status == 307)
    }
}
