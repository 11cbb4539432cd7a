import LabSupport
import MariaDBClient
import Testing

extension LabTests {
    /// Tests that leave the cluster intact, and therefore share one: three nodes with proxies. Each test gets an empty application
    /// schema. The tests are extensions of this suite, in the files of their topics.
    @Suite(SharedCluster()) struct SharedClusterTests {
        let cluster: LabCluster

        init() throws {
            cluster = try #require(SharedCluster.current)
            let session = try cluster.waitUntilWritable().administrator()
            try session.query("CREATE OR REPLACE DATABASE \(LabNode.schema)")
            try cluster.waitUntilApplied()
        }
    }

    /// Runs a cluster for as long as the suite runs.
    struct SharedCluster: SuiteTrait, TestScoping {
        @TaskLocal fileprivate static var current: LabCluster?

        func provideScope(
            for test: Test, testCase: Test.Case?, performing function: @Sendable () async throws -> Void
        ) async throws {
            let cluster = try LabCluster(name: "shared", settings: LabCluster.patientProxied)
            cluster.commandTimeMax = .seconds(300)
            defer {
                // The scope does not see a test's failure. The test runner shows this output only if there was one.
                cluster.printLogs()
                cluster.remove()
            }
            try cluster.start(3)
            try await Self.$current.withValue(cluster, operation: function)
        }
    }
}
