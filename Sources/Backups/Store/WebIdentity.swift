import Foundation
import Platform

/// Exchanges an OpenID Connect token, such as that of a Kubernetes service account, for temporary credentials of an AWS role.
struct WebIdentity {
    let tokenFile: String
    let role: String
    let sessionName: String?
    let region: String

    /// Calls `AssumeRoleWithWebIdentity`. The token is read each time, because its issuer replaces it.
    func assumeRole(_ environment: [String: String]) throws(BackupError) -> (key: BucketKey, ends: Date) {
        let token: String
        do { token = try String(contentsOfFile: tokenFile, encoding: .utf8) } catch {
            throw BackupError("cannot read the web identity token \(tokenFile): \(error.localizedDescription)")
        }
        let endpoint =
            environment["AWS_ENDPOINT_URL_STS"] ?? environment["AWS_ENDPOINT_URL"]
            ?? "https://sts.\(region).amazonaws.com\(region.hasPrefix("cn-") ? ".cn" : "")"
        let form = HTTPCall.encode([
            "Action": "AssumeRoleWithWebIdentity", "Version": "2011-06-15", "RoleArn": role,
            "RoleSessionName": sessionName ?? "wolfscale",
            "WebIdentityToken": token.trimmingCharacters(in: .whitespacesAndNewlines),
        ])
        var call = HTTPCall("POST", endpoint, body: Array(form.utf8))
        call.headers = ["Content-Type": "application/x-www-form-urlencoded"]
        let answer = call.run()
        guard let result = answer.xml?.all("AssumeRoleWithWebIdentityResult").first?.all("Credentials").first,
            let id = result["AccessKeyId"], let secret = result["SecretAccessKey"],
            let expiry = result["Expiration"].flatMap({ Date(iso8601: $0) })
        else {
            let reason = answer.failure ?? "\(answer.status) \(answer.xml?.errorText ?? "")"
            throw BackupError("\(endpoint) gave no credentials for the role \(role): \(reason)")
        }
        return (BucketKey(id: id, secret: secret, token: result["SessionToken"]), expiry)
    }
}
