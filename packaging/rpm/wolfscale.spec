# packaging/rpm/build.sh defines the macros that begin with wolfscale_. The files are already built and stripped.
%global debug_package %{nil}
%global __os_install_post %{nil}
%global _build_id_links none

Name: wolfscale
Version: %{wolfscale_version}
Release: 1
Summary: %{wolfscale_summary}
License: LicenseRef-Not-Chosen
Group: Applications/Databases
Packager: %{wolfscale_maintainer}
Requires: findutils gawk hostname util-linux
Requires(post): systemd
Requires(preun): systemd
Requires(postun): systemd

%description
%(cat %{wolfscale_description})

%prep

%build

%install
cp -a %{wolfscale_files}/usr %{buildroot}/

%post
if [ "$1" -gt 1 ]; then
    /usr/lib/wolfscale/activate upgrade || :
else
    /usr/lib/wolfscale/activate install || :
fi

# A removal stops the agent in order: it hands leadership over and stops its database. Data and settings stay.
%preun
if [ "$1" -eq 0 ] && [ -d /run/systemd/system ]; then
    systemctl --quiet disable --now wolfscale-proxy.service wolfscale.service || :
fi

%postun
if [ "$1" -eq 0 ] && [ -d /run/systemd/system ]; then
    systemctl daemon-reload || :
fi

%files
%defattr(-,root,root,-)
/usr/bin/wolfscale
/usr/sbin/wolfscale-setup
/usr/lib/wolfscale
/usr/lib/systemd/system/wolfscale*.service
/usr/lib/sysusers.d/wolfscale.conf
/usr/lib/tmpfiles.d/wolfscale.conf
/usr/share/bash-completion/completions/wolfscale
/usr/share/fish/vendor_completions.d/wolfscale.fish
/usr/share/zsh/site-functions/_wolfscale
/usr/share/man/man*/wolfscale*
%doc /usr/share/doc/wolfscale
%license /usr/share/licenses/wolfscale

%changelog
* %{wolfscale_date} %{wolfscale_maintainer} - %{version}-%{release}
- See CHANGELOG.md.
