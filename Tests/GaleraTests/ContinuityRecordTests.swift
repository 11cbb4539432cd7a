import ClusterCore
import Foundation
import Testing

@testable import Galera

@Suite struct ContinuityRecordTests {
    @Test func aStoredRecordKeepsItsKeys() throws {
        let stored = """
            {"doubt":{"mayHaveOwnWrites":true,"reason":"a crash"},"hasLed":true,"marks":{},"mayLackAfter":[],\
            "syncedSeqno":7}
            """
        let record = try JSONDecoder().decode(ContinuityRecord.self, from: Data(stored.utf8))
        #expect(record.unproven?.reason == "a crash")
        let encoder = JSONEncoder()
        encoder.outputFormatting = .sortedKeys
        #expect(String(decoding: try encoder.encode(record), as: UTF8.self) == stored)
    }
}
