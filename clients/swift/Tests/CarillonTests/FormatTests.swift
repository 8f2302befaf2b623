import Foundation
import Testing

@testable import Carillon
@testable import CarillonCore

struct FormatTests {
    let example = bytes(
        "DGv6ra1nlYgDCS1FRnbzlwAAEABBBP4z9KsN6nGRTbVYI_c7VJSPQTBtkgcy27mlmlMoZIIgDll6e3vCYLocInmYWAmS6Tlz"
            + "AC8wEqKK6PBru3jl7A_yl95bQpu6cVPTpK4Mqgkf1CXztLVBSt2Ks3oZwbuwXPXLWyouBWLVWGNWQexSgSxsj_Qulcy4a-fN")

    @Test func theExampleOfRFC8291Decrypts() {
        #expect(exampleKeys.decrypt(example) == Data("When I grow up, I want to be a watermelon".utf8))
    }

    @Test func aCutOrChangedMessageDoesNotDecrypt() {
        for index in example.indices {
            #expect(exampleKeys.decrypt(example.prefix(index)) == nil)
            var changed = example
            changed[index] ^= 1
            // The record size is not authenticated.
            #expect(exampleKeys.decrypt(changed) == nil || (16..<20).contains(index))
        }
        #expect(Keys.generate().decrypt(example) == nil)
    }

    @Test(arguments: [
        #"{"carillon": 7}"#, #"{"carillon": null}"#, #"{"carillon": "{"}"#,
        #"{"carillon": [], "carillon_sealed": "*"}"#,
        #"{"carillon": {"id": "1,2", "tag": "t", "placeholder": "p"}}"#, #"{"carillon_id": "7", "aps": 3}"#,
        #"{"carillon_id": "99999999999999999999", "aps": {"alert": {"title": "x"}}}"#,
        #"{"carillon_id": "-1", "aps": {"alert": {"title": "x"}}}"#,
    ])
    func aMalformedWakeHasNoContent(json: String) throws {
        let body = try #require(JSONSerialization.jsonObject(with: Data(json.utf8)) as? [String: Any])
        #expect(try #require(Wake(apns: body)).content(keys: exampleKeys) == nil)
    }

    @Test func aWakeThatCameThroughFCMHasItsJSONInAString() {
        let wake = Wake(apns: ["carillon": #"{"id": "1", "tag": "t", "placeholder": "New"}"#])
        #expect(wake?.content(keys: nil) == .signal(.init(id: "1", tag: "t", placeholder: "New")))
    }

    @Test func aWakeInOneSignalsFormatKeepsItsLinkDataImageAndButtons() throws {
        let body: [String: Any] = [
            "carillon_id": "7", "aps": ["alert": ["title": "Hi"], "sound": "default"],
            "custom": ["i": "uuid", "u": "https://x.test", "a": ["k": "v"]], "att": ["id": "https://x.test/i.png"],
            "buttons": [["i": "yes", "n": "Yes"]],
        ]
        let read = try #require(Wake(apns: body, identifier: "tag")?.plainPush)
        let expected = """
            {"title": "Hi", "link": "https://x.test", "data": {"k": "v"}, "image": "https://x.test/i.png",
             "actions": [{"id": "yes", "title": "Yes"}]}
            """
        #expect(read.notification == push(7, expected).notification)
        #expect(read.tag == "tag")
    }

    @Test func aNotificationsMembersOfTheWrongTypeAreLeftOut() {
        let odd = push(1, #"{"title": 3, "body": "Text", "data": [], "interruption": "loud", "actions": [{}]}"#)
        #expect(odd.notification == Push.Notification(body: "Text"))
    }

    @Test func aCredentialWithATLSListenerIgnoresTheOthers() throws {
        let listeners = ["mqtts://a:8883", "ws://a:80/mqtt", "wss://[::1]:8084/mqtt", "wss://b/mqtt"]
        let credential = try Credential(terminal: "t", username: "u", token: "x", listeners: listeners)
        #expect(credential.inboxURLs == ["https://[::1]:8084", "https://b"])
        #expect(throws: CarillonError.self) {
            try Credential(terminal: "t", username: "u", token: "x", listeners: ["mqtts://a:8883"])
        }
    }

    @Test func aCredentialDoesNotPrintItsToken() throws {
        let credential = try Credential(terminal: "t", username: "u", token: "hunter2", listeners: ["ws://a"])
        var printed = "\(credential) \(String(reflecting: credential))"
        dump(credential, to: &printed)
        #expect(!printed.contains("hunter2"))
    }

    @Test(arguments: ["development", "production"])
    func theProvisioningProfileDecidesAboutTheSandbox(environment: String) {
        let entry = "<key>aps-environment</key>\n\t\t<string>\(environment)</string>"
        let profile = Data([0x30, 0x82, 0xff]) + Data(entry.utf8) + Data([0xfe, 0])
        #expect(Signature.isForDevelopment(profile: profile) == (environment == "development"))
    }
}
