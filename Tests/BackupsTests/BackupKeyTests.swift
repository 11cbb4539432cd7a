import Cryptography
import Testing

@testable import Backups

@Suite struct BackupKeyTests {
    private let old = MasterKey(secret: "old")
    private let new = MasterKey(secret: "new")
    private let bucket = SimulatedBucket()

    /// Opens the bucket as a member with the keys `own`, beside one with `other`.
    @discardableResult
    private func claim(_ own: [MasterKey], other: [MasterKey]?) throws -> BackupCatalog {
        var catalog = try BackupCatalog(S3BackupStore(client: bucket.client()), keys: own)
        let policy = BackupKeyPolicy(own: own, others: ["db2": other?.map { "\($0.id)" }])
        try catalog.claim(for: .init(id: "a", name: "shop"), policy: policy)
        return catalog
    }

    @Test func aKeyIsUsedOnceAllMembersHaveItAndNeverGivenUp() throws {
        try claim([], other: []).store.put("plain", [1])
        #expect(try claim([old], other: []).currentKey == nil)
        try claim([old], other: [old]).store.put("old", [2])
        #expect(try claim([new, old], other: [old]).currentKey == old.id)
        #expect(try claim([new, old], other: [new, old]).currentKey == new.id)
        for other in [[old], []] { #expect(try claim([new, old], other: other).currentKey == new.id) }
        #expect(try ["plain", "old"].map(claim([new, old], other: []).store.get) == [[1], [2]])
        let refusal = #expect(throws: BackupError.self) { try claim([old], other: [old]) }
        #expect(refusal?.missingKey == new.id)
    }

    @Test func aNewDestinationIsEncryptedAtOnceAndRefusesPlainObjects() throws {
        #expect(try claim([new], other: []).currentKey == new.id)
        try EncryptingBackupStore(store: S3BackupStore(client: bucket.client())).put("forged", [1])
        #expect(throws: BackupError.self) { try claim([new], other: [new]).store.get("forged") }
    }

    @Test func objectsHaveTheirOwnKeysUnlessAnEarlierReleaseMustReadThem() throws {
        let raw = S3BackupStore(client: try bucket.client())
        try claim([old], other: nil).store.put("a", [1])
        let format1 = AESGCMKey(CryptoHash.sha256(Array("old".utf8)))
        #expect(try format1.open(raw.get("a").dropFirst(10), at: Array("a".utf8)) == [1])
        let catalog = try claim([old], other: [old])
        for name in ["b", "c"] { try catalog.store.put(name, [1]) }
        #expect(try raw.get("b")[8] == 2 && raw.get("b")[14..<30] != raw.get("c")[14..<30])
        #expect(try ["a", "b"].map(catalog.store.keyID) == [old.id, old.id])
    }
}
