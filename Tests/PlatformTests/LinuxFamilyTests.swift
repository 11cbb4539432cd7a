import Testing

@testable import Platform

@Suite struct LinuxFamilyTests {
    @Test(arguments: [
        ("NAME=\"Debian GNU/Linux\"\nID=debian\n", LinuxFamily.debian),
        ("ID=ubuntu\nID_LIKE=debian\n", .debian),
        ("ID=\"rhel\"\nID_LIKE=\"fedora\"\n", .redHat),
        ("ID=\"rocky\"\nID_LIKE=\"rhel centos fedora\"\n", .redHat),
        ("ID='ol'\nID_LIKE='fedora'\n", .redHat),
        ("ID=\"sles\"\nID_LIKE=\"suse\"\nVARIANT_ID=debian\n", .other),
        ("", .other),
    ])
    func theFamilyComesFromTheIDAndItsRelatives(osRelease: String, family: LinuxFamily) {
        #expect(LinuxFamily(osRelease: osRelease) == family)
    }

    @Test func adviceNamesTheSystemsOwnPackage() {
        #expect(LinuxFamily.debian.installationAdvice(for: "garbd").hasSuffix("apt-get install galera-arbitrator-4"))
        #expect(LinuxFamily.redHat.installationAdvice(for: "mbstream").contains("dnf install mariadb-backup "))
        #expect(LinuxFamily.other.installationAdvice(for: "mariadbd").hasSuffix("contains mariadbd"))
    }

    @Test func theOptionFileIsReadAfterThoseOfTheSystem() {
        #expect(LinuxFamily.debian.optionFile > "/etc/mysql/mariadb.conf.d/60-galera.cnf")
        for file in ["galera.cnf", "mariadb-server.cnf", "server.cnf"] {
            #expect(LinuxFamily.redHat.optionFile > "/etc/my.cnf.d/\(file)")
        }
    }
}
