import NIOCore

/// A column's value in a row image. The binlog records neither signedness nor character sets.
public enum BinlogColumnValue: Hashable, Sendable {
    case null
    /// The image omits the column (`binlog_row_image` is not FULL).
    case omitted
    case integer(signed: Int64, unsigned: UInt64)
    /// A YEAR, the bits of a BIT or a SET, or the index of an ENUM.
    case unsigned(UInt64)
    case decimal(String)
    case float(Float)
    case double(Double)
    /// A date or a time in MariaDB's notation. A TIMESTAMP is in UTC.
    case temporal(String)
    /// CHAR lacks its trailing spaces, and BINARY, UUID and INET6 their trailing zeros.
    case bytes([UInt8])
}

public struct TableMapColumn: Hashable, Sendable {
    public enum Kind: Hashable, Sendable {
        case integer, float, double, decimal, bit, year, date, time, datetime, timestamp, enumeration, set, string
    }

    public let kind: Kind
    let form: RowImageColumnFormat
    /// The digits of a DECIMAL, and how many of them (or of a time) follow the point.
    private let precision: Int
    private let scale: Int

    /// Takes the column's metadata off the front of `metadata`.
    init(type: UInt8, metadata: inout ArraySlice<UInt8>) throws(BinlogDecodingError) {
        let (first, second) = (Int(metadata.first ?? 0), Int(metadata.dropFirst().first ?? 0))
        switch type {
        case 1, 2, 3, 8, 9: kind = .integer
        case 4: kind = .float
        case 5: kind = .double
        case 246: kind = .decimal
        case 16: kind = .bit
        case 13: kind = .year
        case 10, 14: kind = .date
        case 17: kind = .timestamp
        case 18: kind = .datetime
        case 19: kind = .time
        case 15, 249...252, 255: kind = .string
        case 247, 248, 254: kind = first == 247 ? .enumeration : first == 248 ? .set : .string
        // The TABLE_MAP event does not give the size of old-format temporal values.
        case 7, 11, 12: throw BinlogDecodingError("a time column has the format of MariaDB 10.0 or earlier")
        case 140, 141: throw BinlogDecodingError("a column is COMPRESSED")
        default: throw BinlogDecodingError("a column has the unknown type \(type)")
        }
        guard let form = RowImageColumnFormat(type: type, metadata: &metadata) else {
            throw BinlogDecodingError("a column of type \(type) has invalid metadata")
        }
        self.form = form
        (precision, scale) = kind == .decimal ? (first, second) : (0, (17...19).contains(type) ? first : 0)
    }

    /// Consumes one value's bytes from `row`; nil if it is truncated.
    func readBytes(from row: inout ByteBuffer) -> ByteBuffer? {
        guard let head = row.readSlice(length: Int(form.width)) else { return nil }
        guard form.kind == .variable else { return head }
        return row.readSlice(length: Int(Self.bigEndian(head.readableBytesView.reversed())))
    }

    /// Decodes a column value from the bytes that ``readBytes(from:)`` returned.
    func value(of field: ByteBuffer) -> BinlogColumnValue {
        let bytes = field.getBytes(at: field.readerIndex, length: field.readableBytes) ?? []
        var little: UInt64 { Self.bigEndian(bytes.reversed()) }
        switch kind {
        case .string: return .bytes(bytes)
        case .integer:
            let unused = 64 - 8 * bytes.count
            return .integer(signed: Int64(bitPattern: little << unused) >> unused, unsigned: little)
        case .float: return .float(Float(bitPattern: UInt32(truncatingIfNeeded: little)))
        case .double: return .double(Double(bitPattern: little))
        case .decimal: return .decimal(decimal(bytes))
        case .bit: return .unsigned(Self.bigEndian(bytes))
        case .enumeration, .set: return .unsigned(little)
        case .year: return .unsigned(little == 0 ? 0 : 1900 + little)
        case .date: return .temporal(Self.date(little >> 9, little >> 5 & 15, little & 31))
        case .time: return .temporal(time(bytes))
        case .datetime: return .temporal(datetime(bytes))
        case .timestamp: return .temporal(timestamp(bytes))
        }
    }

    /// Decodes a DECIMAL: groups of nine digits in four bytes. The first bit is set for a positive number, and a
    /// negative one is inverted (strings/decimal.c, bin2decimal).
    private func decimal(_ bytes: [UInt8]) -> String {
        let isNegative = (bytes.first ?? 0) & 0x80 == 0
        var rest = bytes.enumerated().map { ($0 == 0 ? $1 ^ 0x80 : $1) ^ (isNegative ? 0xFF : 0) }[...]
        func digits(_ groups: [Int]) -> String {
            var text = ""
            for count in groups where count > 0 {
                let width = [0, 1, 1, 2, 2, 3, 3, 4, 4, 4][count]
                text += Self.padded(Self.bigEndian(rest.prefix(width)), count)
                rest = rest.dropFirst(width)
            }
            return text
        }
        let wholeDigits = precision - scale
        let whole = digits([wholeDigits % 9] + Array(repeating: 9, count: wholeDigits / 9)).drop { $0 == "0" }
        let fraction = digits(Array(repeating: 9, count: scale / 9) + [scale % 9])
        return (isNegative ? "-" : "") + (whole.isEmpty ? "0" : String(whole)) + (scale > 0 ? "." + fraction : "")
    }

    /// Decodes a TIME2, a signed number with an offset: hours (10 bits), minutes (6), seconds (6), fraction.
    private func time(_ bytes: [UInt8]) -> String {
        let fractionBits = 8 * (bytes.count - 3)
        let signed = Int64(Self.bigEndian(bytes)) - (0x80_0000 << fractionBits)
        let whole = signed.magnitude >> fractionBits
        return (signed < 0 ? "-" : "") + Self.clock(whole >> 12, whole >> 6 & 63, whole & 63)
            + fraction(signed.magnitude - whole << fractionBits)
    }

    /// Decodes a DATETIME2: sign bit, year * 13 + month (17 bits), day (5), hour (5), minute (6), second (6), fraction.
    private func datetime(_ bytes: [UInt8]) -> String {
        let whole = Self.bigEndian(bytes.prefix(5))
        let months = whole >> 22 & 0x1FFFF
        return Self.date(months / 13, months % 13, whole >> 17 & 31) + " "
            + Self.clock(whole >> 12 & 31, whole >> 6 & 63, whole & 63) + fraction(Self.bigEndian(bytes.dropFirst(5)))
    }

    private func timestamp(_ bytes: [UInt8]) -> String {
        let (seconds, part) = (Self.bigEndian(bytes.prefix(4)), Self.bigEndian(bytes.dropFirst(4)))
        return (seconds == 0 && part == 0 ? "0000-00-00 00:00:00" : Self.utc(seconds)) + fraction(part)
    }

    /// Converts seconds since 1970 with Howard Hinnant's `civil_from_days`.
    static func utc(_ seconds: UInt64) -> String {
        let (era, day) = (seconds / 86_400 + 719_468).quotientAndRemainder(dividingBy: 146_097)
        let leapDays = day / 1_460 - day / 36_524 + day / 146_096
        let year = (day - leapDays) / 365
        let dayOfYear = day - (365 * year + year / 4 - year / 100)
        let fromMarch = (5 * dayOfYear + 2) / 153
        let month = fromMarch < 10 ? fromMarch + 3 : fromMarch - 9
        let dayOfMonth = dayOfYear - (153 * fromMarch + 2) / 5 + 1
        return date(era * 400 + year + (month <= 2 ? 1 : 0), month, dayOfMonth) + " "
            + clock(seconds / 3_600 % 24, seconds / 60 % 60, seconds % 60)
    }

    /// Formats fractional seconds, which are stored with two digits per byte.
    private func fraction(_ value: UInt64) -> String {
        scale == 0 ? "" : "." + Self.padded(value, (scale + 1) / 2 * 2).prefix(scale)
    }

    private static func date(_ year: UInt64, _ month: UInt64, _ day: UInt64) -> String {
        "\(padded(year, 4))-\(padded(month, 2))-\(padded(day, 2))"
    }

    private static func clock(_ hour: UInt64, _ minute: UInt64, _ second: UInt64) -> String {
        "\(padded(hour, 2)):\(padded(minute, 2)):\(padded(second, 2))"
    }

    private static func padded(_ value: UInt64, _ count: Int) -> String {
        let text = String(value)
        return String(repeating: "0", count: max(0, count - text.count)) + text
    }

    private static func bigEndian(_ bytes: some Sequence<UInt8>) -> UInt64 { bytes.reduce(0) { $0 << 8 | UInt64($1) } }
}
