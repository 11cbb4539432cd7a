import ClusterCore
import Cryptography
import Foundation
import LabSupport
import NIOCore
import Testing

@testable import Backups
@testable import DataTransfer
@testable import Importer
@testable import MariaDBServer

/// What members say while one copies the other, and what lies in a backup store, which outlives every release.
@Suite struct FormatTests {
    @Test func copies() throws {
        try Recorded.check(PhysicalCopyRequest.self, json: #"{"through": 40, "bytesPerSecondMax": 1000}"#)
        try Recorded.check(PhysicalCopyRequest.self, json: #"{"through": 40}"#)
        try Recorded.check(PhysicalCopyHeader.self, json: #"{"dataBytes": 4096, "version": "10.11.19-MariaDB"}"#)
        try Recorded.check(
            PhysicalCopyTrailer.self, json: #"{"wasPrimary": true, "withoutData": ["shop/v"], "tables": "10.11.19"}"#)
        try Recorded.check(PhysicalCopyTrailer.self, json: #"{"wasPrimary": false}"#)
        try check(.failed(reason: "no"), "05 00000002 6e6f") { $1.writeBytes(try PhysicalCopyCodec.encode($0)) }
        try check(.request(PhysicalCopyRequest(through: LSN(9))), "01 0000000d 7b227468726f756768223a397d")
        try check(
            .begin(PhysicalCopyHeader(dataBytes: 9, version: "")),
            "02 0000001c 7b22646174614279746573223a392c2276657273696f6e223a22227d")
        try check(.data([UInt8](repeating: 0x61, count: 40)), "03 00000011 28b52ffd202845000010616101001f8005")
        try check(.end(PhysicalCopyTrailer(wasPrimary: true)), "04 00000013 7b227761735072696d617279223a747275657d")
    }

    private func check(
        _ message: PhysicalCopyMessage, _ recorded: String,
        write: ((PhysicalCopyMessage, inout ByteBuffer) throws -> Void)? = nil
    ) throws {
        try Recorded.check(message, recorded, write: write) {
            let header = $0.readBytes(length: PhysicalCopyCodec.headerBytes) ?? []
            return try PhysicalCopyCodec.decode(
                header, $0.readBytes(length: try PhysicalCopyCodec.payloadLength(header)) ?? [])
        }
    }

    @Test func backups() throws {
        try Recorded.check(BackupCatalog.OwningCluster.self, json: #"{"id": "c1", "name": "shop"}"#)
        try Recorded.check(
            BaseBackupMetadata.self,
            json: """
                {"id": "20261217-140500", "position": {"lsn": 40, "term": 6}, "state": "0-1-9", "end": 42, "endState": "0-1-11",
                "finishedAt": 803217900, "dataBytes": 4096, "storedBytes": 1024, "parts": 1, "version": "10.11.19", "node": "db1"}
                """)
        #expect(
            ArchivedLogRange(era: 1, first: LSN(2), last: LSN(30)).name
                == "log/1-00000000000000000002-00000000000000000030")
        let folder = FileManager.default.temporaryDirectory.path + "/wolfscale-store-\(UUID().uuidString)"
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(atPath: folder) }
        let files = FolderBackupStore(folder)
        func open(_ object: ByteBuffer, secret: String?) throws -> [UInt8] {
            try files.put("log/x", Array(object.readableBytesView))
            return try EncryptingBackupStore(store: files, keys: secret.map { [MasterKey(secret: $0)] } ?? []).get(
                "log/x")
        }
        try Recorded.check(
            [1, 2, 3],
            "57534241434b5550 01 00 945cab8d58d04c87d61029879a5b3bdd787d751772cbd3c30c39ad98134407bb 010203",
            write: {
                try EncryptingBackupStore(store: files, keys: []).put("log/x", $0)
                $1.writeBytes(try files.get("log/x"))
            }, read: { try open($0, secret: nil) })
        try Recorded.check(
            [1, 2, 3], "57534241434b5550 01 01 000102030405060708090a0b 43e816 51f7786317ae15161d599c21cdc7d889",
            write: nil, read: { try open($0, secret: String(repeating: "k", count: 32)) })
        try Recorded.check(
            [1, 2, 3],
            "57534241434b5550 02 01 a4889e16 000102030405060708090a0b0c0d0e0f "
                + "000102030405060708090a0b 77661a 6fadcb3526fde0ceef54c7823134f567",
            write: nil, read: { try open($0, secret: String(repeating: "k", count: 32)) })
    }

    /// It is in a table of the cluster. A leader of another release may go on with the import.
    @Test func imports() throws {
        try Recorded.check(
            ImportJobRecord.self,
            json: """
                {"phase": "following", "databases": ["shop"], "wantsFinish": false, "skipsComparison": false,
                "hasClosedSource": true, "failure": "no", "source": {"host": "old", "port": 3306, "user": "root", "usesTLS": true,
                "scope": {"databases": ["shop"]}, "sealedPassword": "x"}}
                """)
        #expect(
            try StoredSecretCipher.open("AAECAwQFBgcICQoLHFQw7V7sYU+we8Ne2+Bvi7RTFSoxCQ==", key: [1, 255]) == "secret")
    }
}
