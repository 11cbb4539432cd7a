import Foundation
import Platform
import Synchronization

/// The access key with which S3 requests are signed.
struct S3Credentials: Equatable {
    var id: String
    var secret: String
    var token: String?
}

/// Finds S3 credentials as the AWS tools do: in the environment, in a file, from a process, or from the machine's role.
/// Temporary credentials are refreshed before they expire, and changes to the file take effect immediately.
final class S3CredentialProvider: Sendable {
    /// The credentials file that the agent and the commands read by default.
    static let defaultFile = "/etc/wolfscale/aws-credentials"

    private let environment: [String: String]
    private let path: String
    private let region: String
    private let cached = Mutex<(key: S3Credentials, expiry: Date)?>(nil)

    /// How long before expiry temporary credentials are refreshed.
    private static let refreshMarginSeconds: TimeInterval = 300

    /// Throws if no source of credentials is configured. Processes and roles are not queried yet.
    ///
    /// - Parameter file: The credentials file, unless the environment names another.
    init(_ environment: [String: String], file: String = defaultFile, region: String = "us-east-1") throws(BackupError)
    {
        self.region = region
        self.environment = environment
        path = environment["AWS_SHARED_CREDENTIALS_FILE"] ?? file
        _ = try source()
    }

    /// Returns valid credentials. May block on a credential process or a metadata service.
    func current() throws(BackupError) -> S3Credentials {
        let source = try source()
        if case .fixed(let key) = source { return key }
        let (old, now) = (cached.withLock { $0 }, Date())
        if let old, old.expiry.timeIntervalSince(now) > Self.refreshMarginSeconds { return old.key }
        do {
            let new = try fetch(from: source)
            cached.withLock { $0 = new }
            return new.key
        } catch {
            if let old, old.expiry > now { return old.key }
            throw error
        }
    }

    // MARK: Sources

    private enum Source {
        case fixed(S3Credentials)
        case process(String)
        /// The IAM role of an EC2 instance.
        case instanceRole
        case container(String)
        case webIdentity(AWSWebIdentity)
    }

    private func fetch(from source: Source) throws(BackupError) -> (key: S3Credentials, expiry: Date) {
        switch source {
        case .fixed(let key): return (key, .distantFuture)
        case .webIdentity(let identity): return try identity.assumeRole(environment)
        case .process(let command):
            let output: String
            do { output = try ChildProcess.shell(command, key: "credential_process") } catch {
                throw BackupError("\(error)")
            }
            return try Self.parse(output, by: "credential_process")
        case .container(let url):
            var headers: [String: String] = [:]
            if let file = environment["AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"] {
                do {
                    headers["Authorization"] = try String(contentsOfFile: file, encoding: .utf8)
                        .trimmingCharacters(in: .whitespacesAndNewlines)
                } catch {
                    throw BackupError(
                        """
                        the container's token for bucket credentials cannot be read: \(file): \(error). Check that \
                        the file is mounted, and readable for the agent's user
                        """)
                }
            } else {
                headers["Authorization"] = environment["AWS_CONTAINER_AUTHORIZATION_TOKEN"]
            }
            return try Self.parse(Self.request("GET", url, headers), by: url)
        case .instanceRole:
            let host = environment["AWS_EC2_METADATA_SERVICE_ENDPOINT"] ?? "http://169.254.169.254"
            let address = host.hasSuffix("/") ? String(host.dropLast()) : host
            let seconds = "X-aws-ec2-metadata-token-ttl-seconds"
            let token = try Self.request("PUT", address + "/latest/api/token", [seconds: "21600"])
            let roles = address + "/latest/meta-data/iam/security-credentials/"
            let headers = ["X-aws-ec2-metadata-token": token]
            guard let role = try Self.request("GET", roles, headers).split(whereSeparator: \.isNewline).first else {
                throw BackupError("this machine has no role; give it one that may use the bucket")
            }
            return try Self.parse(Self.request("GET", roles + role, headers), by: "the role \(role)")
        }
    }

    private func source() throws(BackupError) -> Source {
        if let id = environment["AWS_ACCESS_KEY_ID"], let secret = environment["AWS_SECRET_ACCESS_KEY"] {
            return .fixed(S3Credentials(id: id, secret: secret, token: environment["AWS_SESSION_TOKEN"]))
        }
        if let url = environment["AWS_CONTAINER_CREDENTIALS_FULL_URI"] { return .container(url) }
        if let path = environment["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"] {
            return .container("http://169.254.170.2" + path)
        }
        let text: String
        do { text = try String(contentsOfFile: path, encoding: .utf8) } catch {
            if let identity = try webIdentity({ environment["AWS_" + $0.uppercased()] }) { return identity }
            throw BackupError(
                "the bucket needs credentials: write aws_access_key_id and aws_secret_access_key to \(path), readable for the agent's user (\(error.readableReason))"
            )
        }
        let profile = environment["AWS_PROFILE"] ?? "default"
        let values = Self.section(profile, of: text)
        if let id = values["aws_access_key_id"], let secret = values["aws_secret_access_key"] {
            return .fixed(S3Credentials(id: id, secret: secret, token: values["aws_session_token"]))
        }
        if let command = values["credential_process"] { return .process(command) }
        if let identity = try webIdentity({ values[$0] }) { return identity }
        switch values["credential_source"] {
        case "Ec2InstanceMetadata": return .instanceRole
        case let other?:
            throw BackupError("\(path): credential_source = \(other) is unknown; write Ec2InstanceMetadata")
        case nil:
            throw BackupError(
                "\(path) has no aws_access_key_id and aws_secret_access_key in its section [\(profile)], and no credential_process, credential_source or web_identity_token_file"
            )
        }
    }

    private func webIdentity(_ setting: (String) -> String?) throws(BackupError) -> Source? {
        guard let file = setting("web_identity_token_file") else { return nil }
        guard let role = setting("role_arn") else {
            throw BackupError("a web identity token needs a role: set AWS_ROLE_ARN, or role_arn in \(path)")
        }
        return .webIdentity(
            AWSWebIdentity(tokenFile: file, role: role, sessionName: setting("role_session_name"), region: region))
    }

    /// The settings of one profile in a credentials file. Lines before the first section belong to `default`.
    private static func section(_ wanted: String, of text: String) -> [String: String] {
        var (section, values) = ("default", [String: String]())
        for line in text.split(whereSeparator: \.isNewline) {
            let line = line.trimmingCharacters(in: .whitespaces)
            if line.hasPrefix("["), line.hasSuffix("]") {
                section = line.dropFirst().dropLast().trimmingCharacters(in: .whitespaces)
            } else if section == wanted, !line.hasPrefix("#"), let equals = line.firstIndex(of: "=") {
                let value = line[line.index(after: equals)...].trimmingCharacters(in: .whitespaces)
                values[line[..<equals].trimmingCharacters(in: .whitespaces)] = value
            }
        }
        return values
    }

    private static func request(_ method: String, _ url: String, _ headers: [String: String]) throws(BackupError)
        -> String
    {
        var call = BlockingHTTPRequest(method, url, body: method == "PUT" ? [] : nil)
        call.headers = headers
        call.connectSeconds = 2
        let answer = call.run()
        guard answer.isSuccess else {
            throw BackupError(
                """
                no credentials for the bucket: \(url): \(answer.failure ?? "answers \(answer.status)"). Check that \
                this host or container has a role that may use the bucket
                """)
        }
        return String(decoding: answer.body, as: UTF8.self)
    }

    /// Temporary credentials as AWS formats them. Metadata services send `Token`, and a process `SessionToken`.
    private struct CredentialsJSON: Decodable {
        var id, secret: String
        var token, sessionToken: String?
        var expiration: Date?

        private enum CodingKeys: String, CodingKey {
            case id = "AccessKeyId"
            case secret = "SecretAccessKey"
            case token = "Token"
            case sessionToken = "SessionToken"
            case expiration = "Expiration"
        }
    }

    /// Decodes temporary credentials from JSON, around which a credential process may have printed warnings.
    private static func parse(_ text: String, by source: String) throws(BackupError) -> (
        key: S3Credentials, expiry: Date
    ) {
        let decoder = JSONDecoder()
        decoder.dateDecodingStrategy = .iso8601
        guard let begin = text.firstIndex(of: "{"), let end = text.lastIndex(of: "}"), begin < end,
            let json = try? decoder.decode(CredentialsJSON.self, from: Data(text[begin...end].utf8))
        else {
            throw BackupError(
                "\(source) gave no credentials for the bucket, which are JSON with AccessKeyId and SecretAccessKey")
        }
        let key = S3Credentials(id: json.id, secret: json.secret, token: json.token ?? json.sessionToken)
        return (key, json.expiration ?? .distantFuture)
    }
}

/// Exchanges an OpenID Connect token, such as that of a Kubernetes service account, for temporary credentials of an AWS role.
struct AWSWebIdentity {
    let tokenFile: String
    let role: String
    let sessionName: String?
    let region: String

    /// Calls `AssumeRoleWithWebIdentity`. The token is read each time, because its issuer replaces it.
    func assumeRole(_ environment: [String: String]) throws(BackupError) -> (key: S3Credentials, expiry: Date) {
        let token: String
        do { token = try String(contentsOfFile: tokenFile, encoding: .utf8) } catch {
            throw BackupError(
                """
                cannot read the web identity token \(tokenFile): \(error.readableReason). Check that the file \
                is mounted, and readable for the agent's user
                """)
        }
        let endpoint =
            environment["AWS_ENDPOINT_URL_STS"] ?? environment["AWS_ENDPOINT_URL"]
            ?? "https://sts.\(region).amazonaws.com\(region.hasPrefix("cn-") ? ".cn" : "")"
        let form = BlockingHTTPRequest.encode([
            "Action": "AssumeRoleWithWebIdentity", "Version": "2011-06-15", "RoleArn": role,
            "RoleSessionName": sessionName ?? "wolfscale",
            "WebIdentityToken": token.trimmingCharacters(in: .whitespacesAndNewlines),
        ])
        var call = BlockingHTTPRequest("POST", endpoint, body: Array(form.utf8))
        call.headers = ["Content-Type": "application/x-www-form-urlencoded"]
        let answer = call.run()
        guard let result = answer.xml?.all("AssumeRoleWithWebIdentityResult").first?.all("Credentials").first,
            let id = result["AccessKeyId"], let secret = result["SecretAccessKey"],
            let expiry = result["Expiration"].flatMap({ Date(iso8601: $0) })
        else {
            let reason = answer.failure ?? "\(answer.status) \(answer.xml?.errorText ?? "")"
            throw BackupError(
                """
                \(endpoint) gave no credentials for the role \(role): \(reason). Check the role's name and its trust \
                policy
                """)
        }
        return (S3Credentials(id: id, secret: secret, token: result["SessionToken"]), expiry)
    }
}
