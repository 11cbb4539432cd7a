import Foundation
import Glibc
import LabSupport

/// A program in `Clients/drivers` with one of its variants. The README there says how its first lines are read.
struct DriverProgram {
    let file: String
    let variant: String
    private let header: [String: String]
    private(set) var environment: [String: String]

    var name: String { variant.isEmpty ? file : "\(file) \(variant)" }
    var command: String { header["run", default: "false"] }
    /// Whether its driver comes from conda-forge, which not every machine can use.
    var isOptional: Bool { name == "connector_c.c newer" }

    private static let folder = Lab.repository + "/Tests/LabTests/Clients/drivers/"

    static func all() throws -> [DriverProgram] {
        try FileManager.default.contentsOfDirectory(atPath: folder).sorted().flatMap { file -> [DriverProgram] in
            var header: [String: String] = [:]
            for line in try String(contentsOfFile: folder + file, encoding: .utf8).split(separator: "\n").prefix(10) {
                let text = line.drop { "/# ".contains($0) }
                guard let match = text.wholeMatch(of: /(variants|needs|build|run): (.*)/) else { continue }
                header[String(match.1)] = String(match.2)
            }
            guard header["run"] != nil else { return [] }
            return header["variants", default: ""].components(separatedBy: " ").map { variant in
                let environment = ["FILE": folder + file, "STATEMENTS": folder + "statements.sql", "VARIANT": variant]
                return DriverProgram(file: file, variant: variant, header: header, environment: environment)
            }
        }
    }

    var isInstalled: Bool {
        get throws {
            try Lab.run("bash", ["-c", header["needs", default: "true"]], environment: environment, expecting: nil)
                .status == 0
        }
    }

    /// Builds the program below `parent`, and returns it ready to run. The variants of a file share a folder.
    func built(in parent: String) throws -> DriverProgram {
        var program = self
        program.environment["BUILD"] = "\(parent)/\(file)"
        try FileManager.default.createDirectory(atPath: "\(parent)/\(file)", withIntermediateDirectories: true)
        try Lab.run("bash", ["-c", header["build", default: "true"]], environment: program.environment)
        return program
    }
}

/// A process whose output goes to a file, so that many can run at once.
final class DriverRun {
    private let process: Child
    private let output: String

    init(_ command: String, environment: [String: String], output: String) throws {
        self.output = output
        process = try Child(["/bin/bash", "-c", command], environment: environment, output: .file(output))
    }

    var isRunning: Bool { process.isRunning }
    /// Whether it came to its end by itself, without an error.
    var isComplete: Bool { process.status == 0 }

    var lines: [String] {
        let data = FileManager.default.contents(atPath: output) ?? Data()
        return String(decoding: data, as: UTF8.self).split(separator: "\n").map(String.init)
    }

    /// With the programs that it has started.
    func end() { process.endGroup() }
}
