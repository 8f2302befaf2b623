import Foundation
import Testing

@testable import CarillonCore
@testable import CarillonExtension

private final class Recorder: PushHandler {
    let handled = Locked<[String]>([])
    let recalled = Locked<[String]>([])

    func handle(_ push: Push) async throws -> Handling {
        await Task.yield()
        if push.notification?.title == "fail" { throw POSIXError(.EIO) }
        handled.with { $0.append(push.id) }
        return .handled
    }

    func recall(id: String, tag: String) { recalled.with { $0.append(id) } }
}

@Suite(.timeLimit(.minutes(1)))
struct TerminalTests {
    private let directory = Directory()
    private let cluster = Cluster()
    private let recorder = Recorder()

    private var handled: [String] { recorder.handled.with { $0 } }
    private var file: URL { directory.url.appendingPathComponent("state.json") }

    private func open() -> Terminal {
        Terminal(directory: directory.url, handler: recorder, timeout: .seconds(30), transport: cluster)
    }

    @Test func terminalsThatShareADirectoryHandleEachPushOnceAndLoseNoReport() async throws {
        try await register(in: directory.url)
        for id in 1...10 { cluster.add(push(id)) }
        try await withThrowingTaskGroup(of: Void.self) { group in
            for id in 1...4 {
                group.addTask { try await open().fetch() }
                group.addTask { try await open().opened("\(id)") }
            }
            try await group.waitForAll()
        }
        try await open().fetch()
        #expect(handled == (1...10).map(String.init))
        #expect(Set(cluster.reports["opened"] ?? []) == ["1", "2", "3", "4"])
    }

    @Test func theWaitForALockIsBounded() async throws {
        let (first, second) = (
            Store(directory: directory.url, patience: .zero), Store(directory: directory.url, patience: .zero)
        )
        try await first.holding(.handling) {
            await #expect(throws: CarillonError.store("handling.lock is held")) {
                try await second.holding(.handling) {}
            }
        }
        try await second.holding(.handling) {}
    }

    @Test func aDamagedStoreCountsAsEmptyButAnUnreadableOneDoesNot() async throws {
        try await register(in: directory.url)
        try Data("{".utf8).write(to: file)
        #expect(try await !open().isRegistered)
        try FileManager.default.removeItem(at: file)
        try FileManager.default.createDirectory(at: file, withIntermediateDirectories: false)
        await #expect(throws: CarillonError.self) { try await open().isRegistered }
    }

    @Test func theStoreIsBounded() {
        var state = State()
        state.handled = (1...State.handledMax).map { .init(id: "\($0)", tag: "") }
        state.reports = (1...State.reportsMax).map { .init(kind: .opened, entry: "\($0)") }
        for id in 5_001...5_030 {
            state.record(push(id))
            state.queue(.opened, "\(id)")
        }
        state.record(push(6_000, #"{"title": "\#(String(repeating: "x", count: State.recentSizeMax))"}"#))
        #expect((state.handled.count, state.reports.count, state.recent.count) == (1_000, 3_000, 20))
        #expect((state.handled.last?.id, state.recent.last?.id) == ("6000", "5030"))
    }

    @Test func aFailingHandlerDoesNotBlockLaterPushes() async throws {
        try await register(in: directory.url)
        cluster.add(push(1, #"{"title": "fail"}"#), push(2))
        await #expect(throws: POSIXError.self) { try await open().fetch() }
        #expect(cluster.reports == ["delivered": ["2"]])
    }

    @Test func anExpiredWakeIsLeftToTheFetch() async throws {
        try await register(in: directory.url)
        let wake = try #require(Wake(apns: plain(push(1, expires: 1))))
        _ = await open().handle(wake)
        #expect(handled == [])
        cluster.add(push(1, expires: 1))
        _ = await open().handle(wake)
        #expect(handled == ["1"])
    }

    @Test func aRecallPushAlsoRemovesWhatTheSameFetchHasShown() async throws {
        try await register(in: directory.url)
        cluster.add(push(1), payload(2, type: "application/vnd.carillon.recall"))
        cluster.state.with { $0.recalled = ["1"] }
        try await open().fetch()
        #expect((handled, recorder.recalled.with { $0 }) == (["1"], ["1"]))
    }

    @Test func aLogoutDuringTheCredentialCallbackEndsTheRegistration() async throws {
        let terminal = open()
        try await terminal.register(address) {
            try await terminal.logout()
            return try credential()
        }
        #expect(try await !terminal.isRegistered)
    }

    @Test func aPageFromBeforeALogoutIsNotHandled() async throws {
        try await register(in: directory.url)
        cluster.add(push(1))
        cluster.intercept { request in
            if request.method == "GET" { try await open().logout() }
            return nil
        }
        try await open().fetch()
        #expect(handled == [])
    }

    @Test func aLogoutLeavesNoSecretAndNoTextOnDisk() async throws {
        try await register(in: directory.url)
        cluster.add(push(1))
        try await open().fetch()
        cluster.cut()
        await #expect(throws: CarillonError.self) { try await open().logout() }
        let stored = try String(contentsOf: file, encoding: .utf8)
        #expect(!["secret", "privateKey", "Message"].contains { stored.contains($0) })
    }

    @Test func anotherTerminalInheritsNeitherKeysNorReports() async throws {
        try await register(in: directory.url)
        try await open().opened("1")
        try await open().register(address) { try credential("other") }
        #expect(cluster.reports == [:])
        #expect(try await Store(directory: directory.url, patience: .zero).read().registration?.keys != exampleKeys)
    }

    @Test func aReportThatTheInboxWouldRefuseIsNotQueued() async {
        await #expect(throws: CarillonError.self) { try await open().displayed("1,2") }
        await #expect(throws: CarillonError.self) { try await open().opened("1", button: 0) }
    }

    @Test func aRefusedLanguageOfTheDeviceDoesNotHoldBackItsTimeZone() async throws {
        try await register(in: directory.url)
        cluster.intercept { _ in response(400) }
        try await open().setProfileFromDevice()
        let last = try #require(cluster.state.with { $0.requests.last?.request.body })
        #expect(String(decoding: last, as: UTF8.self).contains("time_zone"))
    }
}
