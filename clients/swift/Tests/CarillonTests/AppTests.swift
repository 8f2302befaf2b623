import Foundation
import Testing

@testable import Carillon
@testable import CarillonCore
@testable import CarillonExtension
@testable import UIKit
@testable import UserNotifications

extension PhoneTests {
    @MainActor
    struct App {
        let phone: Phone

        init() async throws {
            phone = try await Phone(isRegistered: false)
        }

        var addresses: [String] { phone.cluster.state.with { $0.addresses } }

        func launch(token: UInt8 = 0xff) async throws {
            phone.client.start()
            phone.client.didRegister(deviceToken: Data([0x0a, token]))
            try await settle()
        }

        /// Waits for the refresh that the client has started by itself, so that it does not run in the next test.
        func settle() async throws {
            for _ in 0..<2 { try await phone.client.refresh() }
        }

        @Test func aLaunchRegistersOnceAndPassesTheTokenToTheCallback() async throws {
            phone.cluster.add(push(1))
            try await launch()
            #expect(UIApplication.shared.tokenRequests == 1 && phone.center.delegate === phone.client)
            #expect(phone.tokens == ["0aff"])
            #expect(addresses.count == 1 && addresses[0].contains(#""sandbox":true"#))
            #expect(phone.titles == ["Message 1"])
        }

        @Test func aLaunchSendsAnUnchangedAddressOnce() async throws {
            try await register(in: phone.directory)
            phone.client.didRegister(deviceToken: Data([0xab]))
            try await settle()
            #expect(phone.tokens.isEmpty && addresses.count == 1)
        }

        @Test func aRefusedAddressHoldsUpNoPush() async throws {
            try await register(in: phone.directory)
            phone.cluster.add(push(1))
            phone.cluster.intercept { $0.method == "PUT" ? response(403) : nil }
            phone.client.didRegister(deviceToken: Data([0xab]))
            for _ in 0..<2 { await #expect(throws: CarillonError.self) { try await phone.client.refresh() } }
            #expect(phone.titles == ["Message 1"] && phone.cluster.reports["delivered"] == ["1"])
        }

        @Test func aNewTokenNeedsNoCredentialButAVoidSecretDoes() async throws {
            try await launch()
            try await launch(token: 1)
            #expect(phone.tokens.count == 1 && addresses.last?.contains("0a01") == true)
            phone.cluster.intercept { [cluster = phone.cluster] _ in
                cluster.restore()
                return response(401)
            }
            try await phone.client.refresh()
            #expect(phone.tokens == ["0aff", "0a01"])
        }

        @Test func withoutPermissionTheAddressIsMutedAndNothingCountsAsDisplayed() async throws {
            phone.center.with { $0.status = .notDetermined }
            phone.cluster.add(push(1))
            try await launch()
            #expect(phone.cluster.reports == ["delivered": ["1"]])
            #expect(try await phone.client.requestPermission())
            try await settle()
            #expect(addresses.map { $0.contains("muted") } == [true, false])
        }

        @Test func aTapOpensTheLinkAndReportsItsButton() async throws {
            let fields = """
                {"title": "Ring", "link": "https://x.test/1",
                 "actions": [{"id": "a", "title": "Later"}, {"id": "b", "title": "Open", "link": "https://x.test/2"}]}
                """
            phone.cluster.add(push(1, fields))
            try await launch()
            let buttons = try #require(phone.center.with { $0.categories.first?.actions })
            try await phone.tap(phone.screen[0], action: UNNotificationDismissActionIdentifier)
            try await phone.tap(phone.screen[0])
            try await phone.tap(phone.screen[0], action: buttons[1].identifier)
            #expect(UIApplication.shared.openedURLs.map(\.path) == ["/1", "/2"])
            #expect(phone.cluster.reports["opened"] == ["1", "1/2"])
        }

        @Test func aNativeWakeThatIOSHasShownIsReportedAndNotShownAgain() async throws {
            var opened: [String] = []
            phone.client.onOpen = { push, _ in opened.append(push.id) }
            try await phone.tap(phone.request(["carillon_id": "7", "aps": ["alert": ["title": "Hi"]]]))
            phone.cluster.add(push(7))
            try await launch()
            #expect(opened == ["7"] && phone.titles == [])
            #expect(phone.cluster.reports == ["delivered": ["7"], "displayed": ["7"], "opened": ["7"]])
        }

        @Test func inTheForegroundAMessageAlertsButItsRepetitionDoesNot() async throws {
            try await launch()
            try await phone.wake(plain(push(1)))
            #expect(await phone.present(phone.screen[0]) == [.banner, .list, .sound, .badge])
            try await phone.wake(plain(push(1)))
            #expect(await phone.present(phone.screen[0]) == [.list, .badge])
            #expect(await phone.present(phone.request([:])) == [])
        }

        @Test func aSilentWakeRemovesARecalledNotification() async throws {
            var recalled: [String] = []
            phone.client.onRecall = { recalled.append($0) }
            phone.cluster.add(push(1), push(2))
            try await launch()
            phone.cluster.recall("1")
            let body = plain(payload(3, type: "application/vnd.carillon.recall"))
            let result = await withCheckedContinuation { result in
                phone.client.didReceive(body) { result.resume(returning: $0) }
            }
            #expect(result == .newData && recalled == ["1"] && phone.titles == ["Message 2"])
        }

        @Test func aPayloadStaysPendingUntilTheAppTakesIt() async throws {
            phone.cluster.add(payload(1))
            try await launch()
            #expect(phone.cluster.reports == [:])
            phone.client.onPayload = { _ in #expect(!UIApplication.shared.backgroundTasks.isEmpty) }
            try await phone.client.refresh()
            #expect(phone.cluster.reports == ["delivered": ["1"]])
        }

        @Test func workEndsBeforeTheAppIsSuspended() async throws {
            try await launch()
            let (asked, never) = (Event(), Event())
            phone.cluster.intercept { _ in
                asked.fire()
                await never.wait()
                throw CancellationError()
            }
            let refresh = Task { try await phone.client.refresh() }
            await asked.wait()
            for expire in UIApplication.shared.backgroundTasks.values { expire() }
            #expect(UIApplication.shared.backgroundTasks.isEmpty)
            await #expect(throws: CancellationError.self) { try await refresh.value }
        }

        @Test func aLogoutRemovesOnlyOurNotificationsEvenOffline() async throws {
            phone.cluster.add(push(1))
            try await launch()
            try await phone.wake(["aps": ["alert": ["title": "Other"]]])
            phone.cluster.cut()
            phone.isSignedIn = false
            await #expect(throws: CarillonError.self) { try await phone.client.logout() }
            #expect(phone.titles == ["Other"] && phone.center.with { $0.badge } == 0)
            phone.cluster.restore()
            try await phone.client.refresh()
            #expect(addresses.count == 1)
        }

        @Test func aMissingAppGroupIsNamed() async {
            let client = PushClient(appGroup: "group.missing") { _ in nil }
            await #expect(performing: { try await client.refresh() }, throws: { "\($0)".contains("group.missing") })
        }
    }
}
