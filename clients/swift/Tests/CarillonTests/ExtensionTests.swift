import Foundation
import Testing

@testable import CarillonCore
@testable import CarillonExtension
@testable import UserNotifications

/// Push 1 with the title "Secret", which npm's http_ece has encrypted for the example's keys.
private let sealed = """
    YfU8JCNkxPomEBwO8Y+3iwAAEABBBBFginFI47kSrVLp1xWzxmqoznPMmUbYYgIlU9zWU7VhqIsjWYMI4dviLmwfoKN0wjIVPjFdSSxkGvEg\
    4ZXbLjvpgiSvMS4cCFypygWo3GoE5H59DIJ2mHAtbveL0S2+Yt6zWyvEz5UkKhdL5XpcXcz24nA67eNjdtu/4dG9jEom09cS/osvcLSS1BoF\
    XbaCRwyYzCmy0dqxaEXwU+oOWwXhn4VUlfu2ke3g7GQvJaIQBc2tDY1htuyJck5TuMpwRoyYZ+xr+w==
    """

extension PhoneTests {
    @MainActor
    struct Extension {
        let phone: Phone

        init() async throws { phone = try await Phone() }

        @Test func aSealedWakeIsShownOfflineAndReportedLater() async throws {
            phone.cluster.cut()
            let content = try await phone.wake(signal(push(1)).merging(["carillon_sealed": sealed]) { $1 })
            #expect((content.title, content.sound?.name) == ("Secret", "(default)"))
            phone.cluster.restore()
            try await phone.client.refresh()
            #expect(phone.cluster.reports == ["delivered": ["1"], "displayed": ["1"]])
        }

        @Test func aPlainWakeKeepsItsLinkAndIdAndAlertsOnce() async throws {
            let message = push(1, #"{"title": "Hi", "link": "https://x.test"}"#)
            phone.cluster.add(message)
            let (first, second) = (try await phone.wake(plain(message)), try await phone.wake(plain(message)))
            #expect([first, second].map(Notifications.push) == [message, message])
            #expect(first.sound != nil && second.sound == nil && second.interruptionLevel == .passive)
        }

        @Test(arguments: [3, State.recentMax + 2])
        func signalsInARowOverwriteNoMessage(count: Int) async throws {
            for id in 1...count { phone.cluster.add(push(id)) }
            for id in 1...count { try await phone.wake(signal(push(id))) }
            #expect(phone.titles == (1...count).map { "Message \($0)" }.sorted())
            #expect(phone.cluster.reports["displayed"] == (1...count).map(String.init))
        }

        @Test func aMessageThatTheCentreDoesNotListYetIsNotOverwritten() async throws {
            phone.cluster.add(push(1), push(2))
            try await phone.wake(signal(push(1)))
            phone.center.with { $0.delivered = [] }
            phone.cluster.cut()
            #expect(try await phone.wake(signal(push(2))).title == "Message 2")
        }

        @Test func aLateWakeLeavesTheNewerMessageOfItsTag() async throws {
            try await phone.wake(plain(push(2, tag: "score")))
            try await phone.wake(plain(push(1, tag: "score")))
            #expect(phone.titles == ["Message 2"])
        }

        @Test func everyTestWakeAlertsAndNoneIsReported() async throws {
            for body in [plain(push(0)), plain(push(0)), signal(push(0))] {
                let content = try await phone.wake(body)
                #expect(content.sound != nil && content.interruptionLevel == .active)
            }
            #expect(phone.cluster.reports == [:])
        }

        @Test func aPlaceholderGivesWayToItsMessageOrIsRemoved() async throws {
            phone.cluster.cut()
            for id in 1...2 { #expect(try await phone.wake(signal(push(id))).sound != nil) }
            #expect(phone.titles == ["New", "New"])
            phone.cluster.restore()
            phone.cluster.add(push(2), push(3))
            try await phone.wake(signal(push(3)))
            #expect(phone.titles == ["Message 2", "Message 3"])
        }

        @Test func aRecalledWakeShowsNoTextAndDoesNotAlert() async throws {
            phone.cluster.recall("1")
            let content = try await phone.wake(plain(push(1)))
            #expect(content.title == "Withdrawn" && content.sound == nil)
            phone.service.title = nil
            #expect(try await phone.wake(plain(push(1))).title == "")
        }

        @Test func aWakeAfterALogoutShowsNoText() async throws {
            try await phone.client.logout()
            #expect(try await phone.wake(plain(push(1))).title == "Withdrawn")
        }

        @Test func aMessageThatIsReadyWaitsOnlyBrieflyForTheNetwork() async throws {
            try await phone.wake(plain(push(1)))
            #expect(phone.cluster.state.with { $0.requests.map(\.timeout).max() } == .seconds(4))
        }

        @Test func whenTheTimeExpiresTheMessageIsShown() async throws {
            let (asked, never) = (Event(), Event())
            phone.cluster.intercept { _ in
                asked.fire()
                await never.wait()
                throw CancellationError()
            }
            let content = try await phone.wake(signal(push(1)).merging(["carillon_sealed": sealed]) { $1 }) {
                await asked.wait()
                phone.service.serviceExtensionTimeWillExpire()
            }
            #expect(content.title == "Secret")
        }

        @Test func thePlatformFieldsAreApplied() async throws {
            let own = UNNotificationCategory(identifier: "own", actions: [], intentIdentifiers: [])
            phone.center.setNotificationCategories([own])
            let fields = """
                {"title": "Ring", "badge": 0, "sound": "bell.caf", "thread": "door", "interruption": "critical",
                 "actions": [{"id": "a", "title": "Later"}, {"id": "b", "title": "Open"}]}
                """
            let content = try await phone.wake(plain(push(1, fields)))
            #expect((content.badge, content.sound?.name, content.threadIdentifier) == (0, "critical bell.caf", "door"))
            #expect(content.interruptionLevel == .critical)
            let categories = phone.center.with { $0.categories }
            #expect(categories.contains(own))
            let buttons = categories.first { $0.identifier == content.categoryIdentifier }?.actions
            #expect(buttons?.map(\.title) == ["Later", "Open"])
            #expect(try await phone.wake(plain(push(2, #"{"title": "Hush", "sound": "none"}"#))).sound == nil)
        }

        @Test func categoriesOfButtonsAreBounded() async {
            for id in 1...150 {
                await Notifications.registerButtons(of: push(id, #"{"actions": [{"id": "a", "title": "\#(id)"}]}"#))
            }
            #expect(phone.center.with { $0.categories.count } <= 100)
        }

        @Test(arguments: ["image/png", "text/html"])
        func onlyAnImageIsAttached(type: String) async throws {
            phone.cluster.intercept {
                $0.url.host == "x.test" && $0.token == nil
                    ? Response(status: 200, body: Data([1]), mediaType: type) : nil
            }
            let content = try await phone.wake(plain(push(1, #"{"title": "Hi", "image": "https://x.test/i"}"#)))
            #expect(content.attachments.map(\.url.pathExtension) == (type == "image/png" ? ["png"] : []))
            for attachment in content.attachments { try FileManager.default.removeItem(at: attachment.url) }
        }

        @Test func otherPayloadsStayPendingForTheApp() async throws {
            phone.cluster.add(payload(1), push(2))
            try await phone.wake(signal(push(2)))
            #expect(phone.cluster.reports["delivered"] == ["2"])
        }

        @Test func aNativeWakeIsShownBeforeTheFirstRegistration() async throws {
            let phone = try await Phone(isRegistered: false)
            let content = try await phone.wake([
                "carillon_id": "7", "aps": ["alert": ["title": "Hi"], "sound": "default"],
            ])
            #expect(Notifications.push(in: content)?.id == "7" && content.sound != nil)
        }

        @Test func withoutAStoreAWakeIsShownAsItCame() async throws {
            let file = phone.directory.appendingPathComponent("state.json")
            try FileManager.default.removeItem(at: file)
            try FileManager.default.createDirectory(at: file, withIntermediateDirectories: false)
            #expect(try await phone.wake(plain(push(1))).title == "Message 1")
            phone.service.group = "group.missing"
            #expect(try await phone.wake(signal(push(2))).title == "New")
        }

        @Test func anotherSendersNotificationIsLeftAlone() async throws {
            #expect(try await phone.wake(["aps": ["alert": ["title": "Other"]]]).title == "Other")
            #expect(phone.cluster.state.with { $0.requests.isEmpty })
        }
    }
}
