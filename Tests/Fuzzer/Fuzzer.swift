import Foundation
import NIOCore

/// A decoder under libFuzzer. It may reject any input, but must not trap, hang or touch memory that is not its own.
protocol FuzzTarget {
    /// Well-formed inputs, from which the fuzzer starts.
    static func seeds(transactions: [ByteBuffer]) throws -> [ByteBuffer]
    static func run(_ input: ByteBuffer)
}

@_silgen_name("LLVMFuzzerRunDriver")
private func runLibFuzzer(
    _ count: UnsafeMutablePointer<CInt>,
    _ arguments: UnsafeMutablePointer<UnsafeMutablePointer<UnsafeMutablePointer<CChar>?>>,
    _ test: @convention(c) (UnsafePointer<UInt8>?, Int) -> CInt
) -> CInt

/// `scripts/sanitize.sh` builds and runs this. `WOLFSCALE_FUZZER` names the target, and the arguments are libFuzzer's.
/// With `seed FOLDER BINLOG`, it writes the target's seeds instead.
@main
enum Fuzzer {
    nonisolated(unsafe) private static let target: any FuzzTarget.Type = {
        let all: [String: any FuzzTarget.Type] = [
            "binlog": BinlogTarget.self, "client": ClientProtocolTarget.self, "peer": PeerFrameTarget.self,
            "json": JSONTarget.self, "batch": LogBatchTarget.self,
        ]
        guard let target = all[ProcessInfo.processInfo.environment["WOLFSCALE_FUZZER"] ?? ""] else {
            fatalError("set WOLFSCALE_FUZZER to one of \(all.keys.sorted())")
        }
        return target
    }()

    static func main() throws {
        let arguments: [String] = CommandLine.arguments
        if arguments.count == 4, arguments[1] == "seed" {
            let transactions: [ByteBuffer] = try BinlogTarget.transactions(inFile: arguments[3])
            for (index, seed) in try target.seeds(transactions: transactions).enumerated() {
                try Data(seed.readableBytesView).write(to: URL(filePath: "\(arguments[2])/seed-\(index)"))
            }
            return
        }
        var (count, vector) = (CommandLine.argc, CommandLine.unsafeArgv)
        exit(
            runLibFuzzer(&count, &vector) { bytes, count in
                Fuzzer.target.run(ByteBuffer(bytes: UnsafeBufferPointer(start: bytes, count: count)))
                return 0
            })
    }
}

extension ByteBuffer {
    init(joining parts: [ByteBuffer]) { self.init(bytes: parts.flatMap(\.readableBytesView)) }

    /// The buffer in two pieces, as two reads from a socket would return it. The content chooses the cut.
    var reads: [ByteBuffer] {
        var rest: ByteBuffer = self
        let first: ByteBuffer? = rest.readSlice(length: Int(readableBytesView.last ?? 0) * readableBytes / 256)
        return [first ?? ByteBuffer(), rest]
    }
}
