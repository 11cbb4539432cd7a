import Probes

/// How an upgrade of MariaDB can be undone. A server cannot read what a newer series has written, and a copy never goes to an
/// older series. So one member of the older series must be left.
struct WayBack: Equatable, CustomStringConvertible {
    private(set) var description: String

    init(_ hosts: [UpgradePlan.Host]) {
        let running = hosts.compactMap { host in
            host.software?.runningVersion.map { (id: host.id, series: $0.series) }
        }
        guard let oldest = running.map(\.series).min(), let newest = running.map(\.series).max() else {
            description = "No member says which MariaDB it runs."
            return
        }
        if oldest < newest {
            let new = running.filter { $0.series > oldest }.map(\.id).sorted().joined(separator: ", ")
            let old = running.filter { $0.series == oldest }.map(\.id).sorted()
            let left =
                old.count == 1 ? "\(old[0]) is the last one that does." : "\(old.joined(separator: ", ")) still do."
            description =
                "You can go back as long as one member runs MariaDB \(oldest). \(left) To take a host back (\(new)), install "
                + "MariaDB \(oldest) there and run `sudo systemctl restart wolfscale`. The agent then replaces its database by a copy "
                + "of a member with MariaDB \(oldest)."
            return
        }
        let waiting = hosts.compactMap { $0.software?.installedVersion?.series }.filter { $0 > newest }.max()
        if let waiting {
            description =
                "You can go back: no database was opened by MariaDB \(waiting) yet. Until then, installing MariaDB \(newest) again "
                + "is enough."
        } else {
            description =
                "You can go back to another release of MariaDB \(newest): install it and run `sudo systemctl restart wolfscale`. "
                + "There is no way back to an earlier series, except a backup that was made with it."
        }
    }
}
