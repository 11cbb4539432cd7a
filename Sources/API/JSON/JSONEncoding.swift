import Foundation

extension JSONEncoder {
    /// A new encoder with deterministic output: sorted keys and unescaped slashes.
    static var sorted: JSONEncoder {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        return encoder
    }
}

/// How 64-bit integers are encoded in JSON. JavaScript and other clients read numbers as doubles and round beyond 2^53,
/// so `?big_integers=string` requests strings.
enum JSONBigIntEncoding: String, CaseIterable, Sendable {
    case number
    case string
}

enum PrimaryKeyValue: Sendable, Hashable, Codable {
    case number(UInt64)
    case negative(Int64)
    case text(String)

    /// The key as a string, for clients whose JSON numbers have only 53 bits of precision.
    var asText: PrimaryKeyValue {
        switch self {
        case .number(let number): .text(String(number))
        case .negative(let number): .text(String(number))
        case .text: self
        }
    }

    init(from decoder: any Decoder) throws {
        let container = try decoder.singleValueContainer()
        do {
            self = .number(try container.decode(UInt64.self))
        } catch {
            do { self = .negative(try container.decode(Int64.self)) } catch {
                self = .text(try container.decode(String.self))
            }
        }
    }

    func encode(to encoder: any Encoder) throws {
        var container = encoder.singleValueContainer()
        switch self {
        case .number(let number): try container.encode(number)
        case .negative(let number): try container.encode(number)
        case .text(let text): try container.encode(text)
        }
    }
}
