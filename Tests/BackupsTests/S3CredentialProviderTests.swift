import Foundation
import LabSupport
import Synchronization
import Testing

@testable import Backups

@Suite struct S3CredentialProviderTests {
    /// Gives `body` a credentials file with this text.
    private func withFile(_ text: String, _ body: (String) throws -> Void) throws {
        let path = FileManager.default.temporaryDirectory.path + "/wolfscale-credentials-\(UUID().uuidString)"
        defer { try? FileManager.default.removeItem(atPath: path) }
        try text.write(toFile: path, atomically: true, encoding: .utf8)
        try body(path)
    }

    @Test func comeFromTheEnvironmentOrFromAFile() throws {
        let text = "[default]\naws_access_key_id = A\naws_secret_access_key=B=\n[other]\naws_access_key_id = C\n"
        try withFile(text) { path in
            let keys = try S3CredentialProvider([:], file: path)
            #expect(try keys.current() == S3Credentials(id: "A", secret: "B="))
            let given = ["AWS_ACCESS_KEY_ID": "D", "AWS_SECRET_ACCESS_KEY": "E", "AWS_SESSION_TOKEN": "F"]
            #expect(
                try S3CredentialProvider(given, file: path).current() == S3Credentials(id: "D", secret: "E", token: "F")
            )
            #expect(throws: BackupError.self) { try S3CredentialProvider(["AWS_PROFILE": "other"], file: path) }
            #expect(throws: BackupError.self) { try S3CredentialProvider([:], file: path + "-missing") }
            // Somebody has replaced the key.
            try "aws_access_key_id = G\naws_secret_access_key = H".write(
                toFile: path, atomically: true, encoding: .utf8)
            #expect(try keys.current() == S3Credentials(id: "G", secret: "H"))
        }
    }

    @Test func comeFromAProgram() throws {
        let answer = #"{"Version": 1, "AccessKeyId": "A", "SecretAccessKey": "B", "SessionToken": "C"}"#
        try withFile("credential_process = echo 'a warning' >&2; echo '\(answer)'") { path in
            let key = try S3CredentialProvider([:], file: path).current()
            #expect(key == S3Credentials(id: "A", secret: "B", token: "C"))
        }
        try withFile("credential_process = echo no profile; exit 3") { path in
            let refusal = #expect(throws: BackupError.self) { try S3CredentialProvider([:], file: path).current() }
            #expect(refusal?.description.contains("exit code 3: no profile") == true)
        }
        try withFile("credential_source = Environment") { path in
            #expect(throws: BackupError.self) { try S3CredentialProvider([:], file: path) }
        }
    }

    @Test func comeFromAWebIdentity() throws {
        let server = try StubHTTPServer { request in
            guard request.hasPrefix("POST / "),
                request.contains("Action=AssumeRoleWithWebIdentity&RoleArn=arn%3Arole%2Fb&"),
                let token = request.firstMatch(of: /WebIdentityToken=(good\d)$/)?.1
            else { return (400, "<ErrorResponse><Error><Code>ExpiredTokenException</Code></Error></ErrorResponse>") }
            return (
                200,
                """
                <AssumeRoleWithWebIdentityResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/">
                  <AssumeRoleWithWebIdentityResult><Credentials>
                    <SessionToken>T</SessionToken><SecretAccessKey>S</SecretAccessKey><AccessKeyId>\(token)</AccessKeyId>
                    <Expiration>\(Date(timeIntervalSinceNow: 200).ISO8601Format())</Expiration>
                  </Credentials></AssumeRoleWithWebIdentityResult>
                </AssumeRoleWithWebIdentityResponse>
                """
            )
        }
        defer { withExtendedLifetime(server) {} }
        try withFile("good1\n") { token in
            let endpoint = ["AWS_ENDPOINT_URL_STS": server.address]
            let variables = endpoint.merging(["AWS_WEB_IDENTITY_TOKEN_FILE": token, "AWS_ROLE_ARN": "arn:role/b"]) {
                $1
            }
            let keys = try S3CredentialProvider(variables, file: token + "-missing")
            #expect(try keys.current() == S3Credentials(id: "good1", secret: "S", token: "T"))
            try "good2".write(toFile: token, atomically: true, encoding: .utf8)
            #expect(try keys.current().id == "good2", "the credentials expire soon, and the token was replaced")
            try "old".write(toFile: token, atomically: true, encoding: .utf8)
            try withFile("web_identity_token_file = \(token)\nrole_arn = arn:role/b") { file in
                let refusal = #expect(throws: BackupError.self) {
                    try S3CredentialProvider(endpoint, file: file).current()
                }
                #expect(refusal?.description.contains("ExpiredTokenException") == true)
            }
        }
    }

    /// The server stands for the address at which a cloud tells a machine about itself.
    @Test func ofTheMachinesRoleAreRenewedBeforeTheyEnd() throws {
        let lent = Mutex((count: 0, seconds: 3_600.0, works: true))
        let server = try StubHTTPServer { request in
            if !lent.withLock(\.works) { return (500, "") }
            if request.hasPrefix("PUT /latest/api/token") { return (200, "session") }
            guard request.lowercased().contains("x-aws-ec2-metadata-token: session") else { return (401, "") }
            let roles = "GET /latest/meta-data/iam/security-credentials/"
            if request.hasPrefix(roles + " ") { return (200, "backups") }
            guard request.hasPrefix(roles + "backups ") else { return (404, "") }
            return lent.withLock {
                $0.count += 1
                let end = Date(timeIntervalSinceNow: $0.seconds).ISO8601Format()
                let key = #""AccessKeyId": "K\#($0.count)", "SecretAccessKey": "S", "Token": "T""#
                return (200, #"{"Code": "Success", \#(key), "Expiration": "\#(end)"}"#)
            }
        }
        let environment = ["AWS_EC2_METADATA_SERVICE_ENDPOINT": server.address]
        try withFile("[default]\ncredential_source = Ec2InstanceMetadata\n") { path in
            let keys = try S3CredentialProvider(environment, file: path)
            for _ in 0..<2 { #expect(try keys.current() == S3Credentials(id: "K1", secret: "S", token: "T")) }

            lent.withLock { $0.seconds = 200 }
            let brief = try S3CredentialProvider(environment, file: path)
            #expect(try brief.current().id == "K2")
            #expect(try brief.current().id == "K3", "it ends soon")
            lent.withLock { $0.works = false }
            #expect(try brief.current().id == "K3", "it is good for another three minutes")
            let refusal = #expect(throws: BackupError.self) {
                try S3CredentialProvider(environment, file: path).current()
            }
            #expect(refusal?.description.contains("answers 500") == true)
        }
    }
}
