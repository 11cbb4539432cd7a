import APIModel
import ArgumentParser

struct CertRenewCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "renew", abstract: "Give this node a new certificate now.",
        discussion: """
            The agents renew certificates by themselves, four months before they end. The member that has the CA's key must be running.
            """)

    @OptionGroup var options: ConfigurationOptions
    @Flag(help: "Somebody may have this node's key: make a new one, and let the members refuse all older certificates.")
    var stolen = false
    @Flag(help: "Print the API's JSON as it is.") var json = false

    func run() async throws {
        let api = try LocalAPI(options.load())
        let body = try await api.send(
            .post, "/certificate/renew", body: CertificateRenewalRequest(stolen: stolen ? true : nil))
        if json { return body.printAsIs() }
        let result = try api.decode(RenewedCertificate.self, from: body)
        print("the new certificate is in use, and valid until \(result.notAfter)")
        if stolen { print("the members refuse the old key") }
    }
}
