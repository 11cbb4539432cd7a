import APIModel
import ClusterCore
import Platform
import Probes
import ReplicatedLog
import Replication

/// Proof, from a fresh survey of both sites, that a reload harms nothing but the data that it replaces. (I22) The
/// primary site's agent checks its half again before it sends a copy.
struct SiteReloadClearance {
    let target: SiteSummary
    let source: SiteSummary

    /// Throws if the reload is not safe.
    ///
    /// - Parameter mayErase: Whether this site's data may be replaced although the primary site has none.
    @NodeLoop init(for site: GaleraSite, mayErase: Bool, withSizes: Bool = false) async throws {
        target = try await site.summary(withSizes: withSizes)
        source = try await site.askPrimary(.survey(withSizes: withSizes))
        if let reason = await site.privilegeObstacle(to: .receive) ?? source.copyObstacle { throw AgentError(reason) }
        if let reason = SiteSafetyRules.obstacle(toReloading: target.topology, from: source.topology) {
            throw AgentError(reason)
        }
        guard !mayErase, source.contents.isEmpty, !target.contents.isEmpty else { return }
        throw AgentError(
            "the primary site is empty, and this site has data (\(target.contents.databases.joined(separator: ", "))). "
                + "If you really want to erase it, run `wolfscale bridge reload --replace \(site.identity.nodeID)`")
    }

    /// Throws unless the primary site's agent can send a difference.
    func requireResync() throws {
        if source.sendsDifferences == true { return }
        throw AgentError(
            "the primary site's agent runs an earlier release, which cannot resynchronise a site, so nothing was changed. "
                + "Upgrade that agent, and run `wolfscale bridge resync` here")
    }

    /// What an administrator confirms.
    var preview: SiteReloadPreview {
        func data(_ site: SiteSummary) -> SiteReloadPreview.Contents {
            .init(databases: site.contents.databases, tables: site.contents.tables, bytes: site.contents.bytes)
        }
        return SiteReloadPreview(
            replaced: data(target), source: data(source), replicas: target.topology.replicas.map(\.address))
    }
}

extension GaleraClusterIdentity {
    /// Accepts this cluster's own writes as far as native replication has brought them to the primary site.
    ///
    /// A new site's earlier writes normally count as its set-up. But if the primary site has some of them, they were
    /// meant to arrive there, and the rest are orphans. (I19)
    func accepting(receivedBy primary: SiteSummary) -> GaleraClusterIdentity {
        guard let received = primary.logged.position[domain] ?? primary.position[domain] else { return self }
        var identity = self
        identity.accepted = GTIDState((awaitsAdoption == true ? [] : acceptedState.gtids) + [received]).description
        return identity
    }
}
