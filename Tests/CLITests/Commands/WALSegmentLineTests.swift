import ClusterCore
import Foundation
import Testing

@testable import CLI
@testable import ReplicatedLog

@Suite struct WALSegmentLineTests {
    @Test func anyPathIsValidJSON() throws {
        let encoder: JSONEncoder = JSONEncoder()
        (encoder.keyEncodingStrategy, encoder.outputFormatting) = (.convertToSnakeCase, .sortedKeys)
        let line: WALSegmentLine = WALSegmentLine(.init(path: #"a"b\c"#, first: LSN(1), fileBytes: 9))
        #expect(
            String(decoding: try encoder.encode(line), as: UTF8.self)
                == #"{"batches":0,"damage":null,"entries":0,"file_bytes":9,"first_lsn":1,"last_lsn":null,"segment":"a\"b\\c","used_bytes":0}"#
        )
    }
}
