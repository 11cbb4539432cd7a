import Foundation
import Platform

/// Adapts the output of `mariadb-binlog`, so that it can be executed at the current primary.
///
/// The transactions get new GTIDs there: Galera refuses the old ones (error 1231), and a cluster has assigned them again.
/// Each transaction also records itself in the ledger, so that it is not applied a second time.
enum ReplayScript {
    private static let droppedSettings = ["gtid_domain_id", "server_id", "gtid_seq_no"]

    /// Does nothing when the file does not exist.
    ///
    /// - Parameter digests: of the transactions, by GTID.
    static func rewrite(_ path: String, digests: [String: String]) throws {
        guard let input = fopen(path, "re") else { return }
        defer { fclose(input) }
        let temporary = path + ".new"
        try DurableFile.write("", to: temporary)
        guard let output = fopen(temporary, "we")
        else { throw ControlError.commandFailed("cannot write \(temporary)") }
        if !digests.isEmpty { fputs(OrphanLedger.applied.definitions.map { $0 + ";\n" }.joined(), output) }
        copy(input, to: output, digests)
        let isComplete = ferror(input) == 0 && ferror(output) == 0
        guard fclose(output) == 0, isComplete else {
            throw ControlError.commandFailed("cannot write \(path): \(String(cString: strerror(errno)))")
        }
        try DurableFile.publish(temporary, as: path)
    }

    private static func copy(
        _ input: UnsafeMutablePointer<FILE>, to output: UnsafeMutablePointer<FILE>, _ digests: [String: String]
    ) {
        var (buffer, capacity): (UnsafeMutablePointer<CChar>?, Int) = (nil, 0)
        defer { free(buffer) }
        // The transaction whose GTID event was the last event, until its first statement.
        var gtid: String?
        while case let count = getline(&buffer, &capacity, input), count > 0, let buffer {
            let first = UInt8(truncatingIfNeeded: buffer[0])
            let isOfInterest = count < 300 && (gtid != nil || first == UInt8(ascii: "#"))
            let line = isOfInterest ? String(cString: buffer) : ""
            if line.hasPrefix("/*"), droppedSettings.contains(where: { line.contains(" SET @@session.\($0)=") }) {
                continue
            }
            fwrite(buffer, 1, count, output)
            if line.hasPrefix("#"), !line.hasPrefix("#Q>"), let mark = line.range(of: "\tGTID ") {
                gtid = String(line[mark.upperBound...].prefix { !$0.isWhitespace })
            } else if let name = gtid, !line.hasPrefix("/*") {
                gtid = nil
                guard line == "START TRANSACTION\n" || line == "BEGIN\n", let digest = digests[name] else { continue }
                // The delimiter on the next line ends this statement.
                fputs("/*!*/;\n\(OrphanLedger.applied.insertion(digest: digest, gtid: name))\n", output)
            }
        }
    }
}
