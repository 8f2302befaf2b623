import Foundation

#if canImport(FoundationNetworking)
    import FoundationNetworking
#endif

package struct Request: Sendable {
    package let url: URL
    package var method = "GET"
    package var token: String?
    package var body: Data?
    package let sizeMax: Int

    package init(url: URL, sizeMax: Int) {
        (self.url, self.sizeMax) = (url, sizeMax)
    }
}

package struct Response: Sendable {
    package let status: Int
    package let body: Data
    package var retryAfter: Int?
    package var mediaType: String?
}

/// The network and the clock, which tests replace.
package protocol Transport: Sendable {
    var now: ContinuousClock.Instant { get }
    func sleep(until instant: ContinuousClock.Instant) async throws
    func send(_ request: Request, timeout: Duration) async throws -> Response
}

package struct HTTP: Transport {
    private static let exchanges = Exchanges()
    private static let session = URLSession(configuration: .ephemeral, delegate: exchanges, delegateQueue: nil)

    package init() {}

    package var now: ContinuousClock.Instant { .now }

    package func sleep(until instant: ContinuousClock.Instant) async throws {
        try await Task.sleep(until: instant, clock: .continuous)
    }

    /// The session's own timeout does not cover a response that trickles.
    package func send(_ request: Request, timeout: Duration) async throws -> Response {
        var outgoing = URLRequest(url: request.url, cachePolicy: .reloadIgnoringLocalCacheData)
        outgoing.httpMethod = request.method
        outgoing.httpBody = request.body
        if let token = request.token { outgoing.setValue("Bearer \(token)", forHTTPHeaderField: "Authorization") }
        if request.body != nil { outgoing.setValue("application/json", forHTTPHeaderField: "Content-Type") }
        let task = Self.session.dataTask(with: outgoing)
        let (results, result) = AsyncThrowingStream.makeStream(of: Response.self)
        Self.exchanges.begin(task, Exchange(request: request, result: result))
        let timer = Task {
            try await Task.sleep(for: timeout)
            result.finish(throwing: URLError(.timedOut))
        }
        defer {
            timer.cancel()
            if Self.exchanges.end(task) != nil { task.cancel() }
        }
        task.resume()
        for try await response in results { return response }
        throw CancellationError()
    }
}

private struct Exchange {
    let request: Request
    let result: AsyncThrowingStream<Response, any Error>.Continuation
    var body = Data()
}

private final class Exchanges: NSObject, URLSessionDataDelegate, @unchecked Sendable {
    private let lock = NSLock()
    private var open: [Int: Exchange] = [:]

    func begin(_ task: URLSessionTask, _ exchange: Exchange) {
        lock.withLock { open[task.taskIdentifier] = exchange }
    }

    func end(_ task: URLSessionTask) -> Exchange? {
        lock.withLock { open.removeValue(forKey: task.taskIdentifier) }
    }

    func urlSession(_ session: URLSession, dataTask: URLSessionDataTask, didReceive data: Data) {
        lock.withLock {
            guard var exchange = open.removeValue(forKey: dataTask.taskIdentifier) else { return }
            if exchange.body.count + data.count > exchange.request.sizeMax {
                exchange.result.finish(throwing: URLError(.dataLengthExceedsMaximum))
            } else {
                exchange.body.append(data)
            }
            open[dataTask.taskIdentifier] = exchange
        }
    }

    /// A secret goes only to the hosts of the credential.
    func urlSession(
        _ session: URLSession, task: URLSessionTask, willPerformHTTPRedirection response: HTTPURLResponse,
        newRequest request: URLRequest, completionHandler: @escaping @Sendable (URLRequest?) -> Void
    ) {
        let mayFollow = lock.withLock { open[task.taskIdentifier].map { $0.request.token == nil } ?? false }
        completionHandler(mayFollow ? request : nil)
    }

    func urlSession(_ session: URLSession, task: URLSessionTask, didCompleteWithError error: (any Error)?) {
        guard let exchange = end(task) else { return }
        guard error == nil, let head = task.response as? HTTPURLResponse else {
            return exchange.result.finish(throwing: error ?? URLError(.badServerResponse))
        }
        let retryAfter = head.value(forHTTPHeaderField: "Retry-After").flatMap { Int($0) }
        exchange.result.yield(
            Response(status: head.statusCode, body: exchange.body, retryAfter: retryAfter, mediaType: head.mimeType))
    }
}
