import Foundation
import Glibc

/// A real object store on loopback, with one bucket that has Object Lock.
public final class MinIO {
    /// Nil where it is not installed.
    public static let program = ProcessInfo.processInfo.environment["WOLFSCALE_MINIO"]
    /// For the environment of its clients.
    public static let credentials = ["AWS_ACCESS_KEY_ID": user, "AWS_SECRET_ACCESS_KEY": secret]
    private static let user = "lab-key"
    private static let secret = "lab+secret/key"

    private let folder: String
    private let address: String
    private var server: Child?

    /// For `backup.destination`.
    public var destination: String { "s3://backups/shop?endpoint=http://\(address)" }

    public init() throws {
        folder = try Lab.makeFolder("minio")
        address = "127.0.0.1:\(try FreePort.take())"
        try start()
        try request(["-X", "PUT", "-H", "x-amz-bucket-object-lock-enabled: true", "http://\(address)/backups"])
    }

    public func start() throws {
        guard let program = Self.program else { throw LabError("set WOLFSCALE_MINIO to the program minio") }
        server = try Child(
            [program, "server", "--address", address, "--certs-dir", folder + "/certs", folder + "/objects"],
            environment: [
                "MINIO_ROOT_USER": Self.user, "MINIO_ROOT_PASSWORD": Self.secret, "MINIO_UPDATE": "off",
                "MINIO_BROWSER": "off",
            ], output: .file(folder + "/log"))
        try Lab.eventually("MinIO answers", every: .milliseconds(200)) {
            try request(["http://\(address)/"])
            return true
        }
    }

    public func signal(_ signal: Int32) { server?.signal(signal) }
    public func kill() { server?.end() }

    public func remove() {
        kill()
        try? FileManager.default.removeItem(atPath: folder)
    }

    /// Hides an object of ``destination`` behind a delete marker, as Object Lock allows.
    public func delete(_ name: String) throws {
        try request(["-X", "DELETE", "http://\(address)/backups/shop/\(name)"])
    }

    private func request(_ arguments: [String]) throws {
        let signed = [
            "--aws-sigv4", "aws:amz:us-east-1:s3", "--user", "\(Self.user):\(Self.secret)", "-H",
            "x-amz-content-sha256: UNSIGNED-PAYLOAD",
        ]
        try Lab.run("curl", ["-sS", "--fail-with-body", "-m", "30"] + signed + arguments)
    }
}
