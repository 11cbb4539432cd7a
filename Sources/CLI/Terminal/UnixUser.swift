import Foundation
import Glibc
import Platform

/// A user of the operating system, for commands that root runs on the agent's behalf.
struct UnixUser {
    enum FilePermission: String { case read = "-r", write = "-w" }

    /// The user of the packaged service.
    static let service = "wolfscale"

    let name: String

    /// Tests file access by running `test` as this user, so that groups, ACLs and parent folders count.
    func may(_ access: FilePermission, _ path: String) -> Bool {
        let test: [String] = command(["/usr/bin/test", access.rawValue, path])
        return (try? ChildProcess.spawn(test, log: "/dev/null")).flatMap { ChildProcess.wait(for: $0) } == 0
    }

    /// The arguments that run a program as this user. Only root can change the user.
    func command(_ arguments: [String]) -> [String] {
        guard geteuid() == 0, let setpriv = MariaDBExecutable.find("setpriv"),
            let group = getpwnam(name)?.pointee.pw_gid
        else { return arguments }
        return [setpriv, "--reuid=\(name)", "--regid=\(group)", "--init-groups"] + arguments
    }
}

extension UnixUser {
    init?(owning path: String) {
        guard let status = FileStatus(path), let entry = getpwuid(status.user) else { return nil }
        name = String(cString: entry.pointee.pw_name)
    }
}
