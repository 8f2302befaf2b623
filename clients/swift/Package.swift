// swift-tools-version: 6.0

import PackageDescription

let package = Package(
    name: "Carillon",
    platforms: [.iOS(.v16), .macOS(.v13)],
    products: [
        .library(name: "Carillon", targets: ["Carillon"]),
        .library(name: "CarillonExtension", targets: ["CarillonExtension"]),
        .library(name: "CarillonCore", targets: ["CarillonCore"]),
    ],
    targets: [
        .target(name: "Carillon", dependencies: ["CarillonCore", "CarillonExtension"] + standIn("UIKit")),
        .target(name: "CarillonExtension", dependencies: ["CarillonCore"] + standIn("UserNotifications")),
        .target(name: "CarillonCore", dependencies: standIn("CryptoKit")),
    ]
)

#if os(Linux)
    func standIn(_ name: String) -> [Target.Dependency] { [.target(name: name)] }

    package.targets += [
        .systemLibrary(name: "COpenSSL", path: "StandIns/COpenSSL"),
        .target(name: "CryptoKit", dependencies: ["COpenSSL"], path: "StandIns/CryptoKit"),
        .target(name: "UIKit", path: "StandIns/UIKit"),
        .target(name: "UserNotifications", path: "StandIns/UserNotifications"),
        .executableTarget(name: "Driver", dependencies: ["CarillonCore"], path: "Tests/Driver"),
        .testTarget(name: "CarillonTests", dependencies: ["Carillon"]),
    ]
#else
    func standIn(_ name: String) -> [Target.Dependency] { [] }
#endif
