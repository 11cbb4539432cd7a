extension Sequence<UInt8> {
    /// The bytes as lower-case hexadecimal digits.
    package var hex: String { map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined() }
}
