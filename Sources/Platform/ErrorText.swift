import Foundation

extension Error {
    /// The error as a phrase for people. Foundation and `Codable` describe their errors by dumping their internals.
    package var readableDescription: String {
        guard let failure = self as? CocoaError, let path = failure.filePath ?? failure.url?.path else {
            return readableReason
        }
        return "\(path): \(readableReason)"
    }

    /// ``readableDescription`` without the file's path, for a message that names the file itself.
    package var readableReason: String {
        switch self as any Error {
        // An NSError of any domain can be cast to CocoaError, so the domain comes first.
        case let error as NSError where error.domain == NSPOSIXErrorDomain:
            String(cString: strerror(Int32(clamping: error.code)))
        case let error as CocoaError: error.phrase
        case let error as POSIXError: String(cString: strerror(error.code.rawValue))
        case let error as DecodingError: error.phrase
        case EncodingError.invalidValue(_, let context): context.debugDescription
        case is CancellationError: "the operation was cancelled"
        default: String(describing: self)
        }
    }

    /// The error itself if it describes itself well, and otherwise one with its ``readableDescription``.
    package var readable: any Error {
        let text: String = readableDescription
        return text == String(describing: self) ? self : CLIError(text)
    }
}

extension DefaultStringInterpolation {
    /// Makes `"\(error)"` readable in every file that imports this module.
    package mutating func appendInterpolation(_ error: any Error) { appendLiteral(error.readableDescription) }
}

extension CocoaError {
    fileprivate var phrase: String {
        if let underlying { return underlying.readableReason }
        return switch code {
        case .fileNoSuchFile, .fileReadNoSuchFile: POSIXError(.ENOENT).readableReason
        case .fileReadNoPermission, .fileWriteNoPermission: POSIXError(.EACCES).readableReason
        case .fileWriteFileExists: POSIXError(.EEXIST).readableReason
        case .fileWriteOutOfSpace: POSIXError(.ENOSPC).readableReason
        case .fileWriteVolumeReadOnly: POSIXError(.EROFS).readableReason
        case .fileReadCorruptFile, .fileReadInapplicableStringEncoding: "it is not UTF-8 text"
        case .propertyListReadCorrupt: "it is not valid JSON"
        default: "a file operation failed with code \(code.rawValue)"
        }
    }
}

extension DecodingError {
    fileprivate var phrase: String {
        func name(_ keys: [any CodingKey]) -> String {
            let path: String = keys.map { $0.intValue?.description ?? $0.stringValue }.joined(separator: ".")
            return keys.isEmpty ? "the JSON document" : "the field '\(path)'"
        }
        return switch self {
        case .keyNotFound(let key, let context): "\(name(context.codingPath + [key])) is missing"
        case .valueNotFound(_, let context): "\(name(context.codingPath)) has no value"
        case .typeMismatch(_, let context): "\(name(context.codingPath)) has the wrong type"
        case .dataCorrupted(let context) where context.codingPath.isEmpty: "it is not valid JSON"
        case .dataCorrupted(let context): "\(name(context.codingPath)) is invalid: \(context.debugDescription)"
        @unknown default: "it is not the expected JSON"
        }
    }
}
