// swift-tools-version: 6.0

import PackageDescription

let package = Package(
    name: "Carillon",
    platforms: [.iOS(.v16), .macOS(.v13)],
    products: [
        .library(name: "CarillonCore", targets: ["CarillonCore"])
    ],
    targets: [
        .target(name: "CarillonCore", dependencies: standIn("CryptoKit"))
    ]
)

#if os(Linux)
    func standIn(_ name: String) -> [Target.Dependency] { [.target(name: name)] }

    package.targets += [
        .systemLibrary(name: "COpenSSL", path: "StandIns/COpenSSL"),
        .target(name: "CryptoKit", dependencies: ["COpenSSL"], path: "StandIns/CryptoKit"),
        .executableTarget(name: "Driver", dependencies: ["CarillonCore"], path: "Tests/Driver"),
    ]
#else
    func standIn(_ name: String) -> [Target.Dependency] { [] }
#endif
