/// The transitions of a standby site that is set aside for a drill. It neither replicates nor leads meanwhile. (B10)
extension BridgeRoleMachine {
    mutating func drill(isOpen: Bool) {
        switch state {
        case .waiting, .following, .drilling:
            setSite(isOpen ? .drill : .closed)
            (isClosed, isCompared) = (false, false)
            enter(.drilling)
            resignIfLeader("this site is in a drill")
        case .promoting, .sourcing, .draining, .fenced, .diverged, .needsCopy, .stopped: break
        }
    }

    mutating func endDrill() {
        guard state == .drilling else { return }
        setSite(.closed)
        enter(.waiting)
        if let lsn = divergedAt.take() { logDiverged(at: lsn) } else { assumeRole() }
    }
}
