/// An optional property that encodes nil as JSON `null` instead of omitting the key. A missing key decodes as nil.
@propertyWrapper
public struct ExplicitJSONNull<Value: Sendable & Hashable & Codable>: Sendable, Hashable, Codable {
    public var wrappedValue: Value?

    public init(wrappedValue: Value?) { self.wrappedValue = wrappedValue }

    public init(from decoder: any Decoder) throws { wrappedValue = try Value?(from: decoder) }

    public func encode(to encoder: any Encoder) throws { try wrappedValue.encode(to: encoder) }
}

extension KeyedDecodingContainer {
    /// Synthesised decoders pick this overload, so that a missing key decodes as nil instead of throwing.
    public func decode<Value>(_ type: ExplicitJSONNull<Value>.Type, forKey key: Key) throws -> ExplicitJSONNull<Value> {
        try decodeIfPresent(type, forKey: key) ?? ExplicitJSONNull(wrappedValue: nil)
    }
}
