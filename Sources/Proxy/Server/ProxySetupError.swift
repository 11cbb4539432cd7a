/// Why the proxy cannot listen, or cannot load its TLS settings.
public enum ProxySetupError: Error, CustomStringConvertible {
    case bind(String)
    case tls(String)

    public var description: String {
        switch self {
        case .bind(let text), .tls(let text): text
        }
    }
}
