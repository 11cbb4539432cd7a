import Foundation

extension ServerProgram {
    package static func require(_ name: String) throws(ControlError) -> String {
        if let path = ServerProgram.find(name) { return path }
        let package = name == "mariadb-binlog" ? "mariadb-client" : "mariadb-server"
        throw ControlError.cannotStart("\(name) is not installed; on Debian: apt-get install \(package)")
    }

    /// Runs a program until it exits. If it fails, the error includes its output.
    @discardableResult
    package static func run(_ program: String, _ arguments: [String], output: String? = nil) throws -> String {
        let process = Process()
        process.executableURL = URL(fileURLWithPath: program)
        process.arguments = arguments
        process.environment = ChildProcess.environment()
        let pipe = Pipe()
        process.standardError = pipe
        if let output {
            try DurableFile.write("", to: output)
            guard let file = FileHandle(forWritingAtPath: output)
            else { throw ControlError.commandFailed("can't write \(output)") }
            process.standardOutput = file
        } else {
            process.standardOutput = pipe
        }
        process.standardInput = FileHandle.nullDevice
        try process.run()
        let text = String(decoding: pipe.fileHandleForReading.readDataToEndOfFile(), as: UTF8.self)
        process.waitUntilExit()
        guard process.terminationStatus == 0 else {
            throw ControlError.commandFailed("\(program) failed (\(process.terminationStatus)): \(text.suffix(600))")
        }
        return text
    }
}
