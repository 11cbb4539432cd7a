import ArgumentParser
import ClusterCore
import Config
import Foundation
import Galera
import Platform

/// The login with which a command reaches Galera nodes before the agent has an account there.
struct GaleraAdministratorOptions: ParsableArguments {
    @Option(help: "An administrator's account on the Galera nodes.") var admin: String = "root"
    @Option(help: "A file with that account's password; asked for if not given.") var adminPasswordFile: String?

    func login(_ configuration: Configuration) throws -> SQLLogin {
        let password = try PasswordPrompt.read(of: "\(admin) on the Galera nodes", file: adminPasswordFile)
        return try SQLLogin(user: admin, password: password, encryptedAs: configuration)
    }
}

extension Configuration {
    /// The login of the agent's account. If its password file does not exist, it gets a random password.
    ///
    /// - Parameter createsPassword: Writes that password to the file.
    func agentLogin(createsPassword: Bool) throws -> SQLLogin {
        let user: String = database.user
        guard let path = database.passwordFile, !FileManager.default.fileExists(atPath: path) else {
            return try SQLLogin(user: user, password: databasePassword(), encryptedAs: self)
        }
        // The prefix has all the classes of characters that `simple_password_check` requires by default.
        let password = "Ws1-" + (0..<24).map { _ in UInt8.random(in: 0...255) }.hex
        if createsPassword {
            try DurableFile.write(password + "\n", to: path, mode: 0o600, replacing: false)
            DurableFile.giveToOwnerOfFolder(path)
        }
        return try SQLLogin(user: user, password: password, encryptedAs: self)
    }
}
