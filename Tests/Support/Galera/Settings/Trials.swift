/// All trials of the sweep, and the settings that have none.
///
/// The values come from vendors' guides and operators' option files. Limits are scaled down to the small load.
enum Trials {
    private static let groups: [TrialGroup] = [replication, sessions, storage, refused]

    static let all: [SettingTrial] = groups.flatMap(\.trials)

    /// All groups if there are no names. Names of settings make one more group, of the first trial of each.
    static func groups(named names: [String]) throws -> [TrialGroup] {
        if names.isEmpty { return groups }
        let settings: [String] = names.filter { name in !groups.contains { $0.name == name } }
        let chosen: [SettingTrial] = try settings.map { name in
            let wanted: String = TrialSetting.normalised(name)
            let trial: SettingTrial? = all.first { trial in
                trial.settings.contains { $0.name == wanted || TrialSetting.normalised($0.line) == wanted }
            }
            guard let trial else { throw LabError("\(name) is no group and has no trial; see --list") }
            return trial
        }
        return groups.filter { names.contains($0.name) } + [TrialGroup(name: "chosen", trials: chosen)]
    }

    /// These get no whole run, but only the step that must refuse them.
    static let refused: TrialGroup = TrialGroup(name: "refused", trials: refusedByCheck + refusedBySeed + foundInCopy)

    private static let refusedByCheck: [SettingTrial] = SettingTrial.each(
        """
        binlog_do_db=shop
        binlog_ignore_db=scratch
        replicate_do_db=shop
        replicate_ignore_db=scratch
        replicate_do_table=shop.orders
        replicate_ignore_table=shop.sessions
        replicate_wild_do_table=shop.%
        replicate_wild_ignore_table=shop.tmp%
        replicate_rewrite_db=shop->store
        replicate_events_marked_for_skip=FILTER_ON_MASTER
        slave_skip_errors=1062
        slave_exec_mode=IDEMPOTENT
        [global] sql_slave_skip_counter=1
        binlog_storage_engine=innodb
        binlog_alter_two_phase=ON
        wsrep_forced_binlog_format=STATEMENT
        wsrep_OSU_method=RSU
        wsrep_slave_FK_checks=OFF
        slave_run_triggers_for_rbr=ENFORCE
        secure_timestamp=YES
        skip_grant_tables
        [global] tx_read_only=ON
        innodb_force_recovery=1
        max_prepared_stmt_count=0
        mysql56_temporal_format=OFF
        event_scheduler=DISABLED
        [provider] repl.commit_order=1
        """)

    private static let refusedBySeed: [SettingTrial] = SettingTrial.each(
        """
        [sst] streamfmt=tar
        [sst] encrypt=1 & [sst] encrypt-algo=AES256 & [sst] encrypt-key-file=$KEYS/keys.password
        [global] sql_select_limit=100
        wsrep_sst_donor_rejects_queries=ON
        """
    ) { $0.isRefusedBySeed = true }

    private static let foundInCopy: [SettingTrial] = SettingTrial.each(
        """
        [mariabackup] no-lock
        [mariabackup] compress=quicklz
        [mariabackup] incremental-lsn=40000 & [mariabackup] incremental-basedir=$NODE/base
        [mariabackup] databases=mysql & [mariabackup] databases-file=$KEYS/databases
        [mariabackup] tables=^mysql[.] & [mariabackup] tables-file=$KEYS/tables
        [mariabackup] tables-exclude=^shop[.]journal
        """
    ) {
        $0.isRefusedBySeed = true
        $0.showsOnlyInCopy = true
        // The agent sees what the copy lacks, but not which option has left it out.
        if $0.name.hasPrefix("tables") || $0.name == "databases" {
            $0.otherNames = ["options that select tables or databases"]
        }
        if $0.name.hasPrefix("incremental") { $0.otherNames = ["incremental-* options"] }
        if $0.name == "compress" { $0.otherNames = ["Remove compress "] }
    }

    /// The settings that matter to a bridge, but have no trial.
    static let exemptions: [(names: [String], reason: String)] = [
        (
            [
                "port", "socket", "datadir", "tmpdir", "base_host", "base_port", "gmcast.listen_addr", "ist.recv_addr",
                "bind_address", "wsrep_cluster_address", "wsrep_node_address", "wsrep_node_incoming_address",
                "wsrep_sst_receive_address", "wsrep_cluster_name", "wsrep_node_name",
            ], "the lab gives every node or site its own addresses, paths and names"
        ),
        (
            ["wsrep_on", "wsrep_provider", "wsrep_provider_options"],
            "every node of the lab sets them"
        ),
        (
            ["server_id", "gtid_domain_id", "wsrep_gtid_domain_id", "log_slave_updates"],
            "`bridge prepare` sets them, and `chaos.sh install` varies them"
        ),
        (["simple_password_check"], "it is a plugin, which a trial of plugin_load_add loads"),
        (["cracklib_password_check"], "the lab lacks that plugin"),
        (["innodb_read_only"], "a Galera node does not start with it"),
        (["aria_block_size"], "it is fixed at installation, and the lab's nodes could then not join by SST"),
        (["binlog_format"], "a Galera node accepts only ROW"),
        (["wsrep_desync", "wsrep_reject_queries"], "they take one node out of service, and are no setting of a site"),
    ]
}
