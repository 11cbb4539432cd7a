import Platform
import Testing

@Suite struct DiskSpaceTests {
    @Test("Disk space of a path")
    func disk() throws {
        let space = try DiskSpace(of: "/")
        #expect(space.totalBytes > 0 && space.availableBytes <= space.totalBytes)
        #expect(throws: DiskSpace.Failure.self) { try DiskSpace(of: "/no/such/path") }
    }
}
