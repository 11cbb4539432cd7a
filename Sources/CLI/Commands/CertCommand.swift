import ArgumentParser
import Foundation
import WANLink

struct CertCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "cert", abstract: "Manage the members' certificates.",
        discussion: """
            On the first node: `wolfscale cert init`. Every other node gets its certificate when it joins with a token of \
            `wolfscale cert token`, or by hand: `wolfscale cert issue NODE`, and the three files copied there.
            """,
        subcommands: [
            CertInitCommand.self, CertIssueCommand.self, CertShowCommand.self, CertTokenCommand.self,
            CertRenewCommand.self,
        ])
}
