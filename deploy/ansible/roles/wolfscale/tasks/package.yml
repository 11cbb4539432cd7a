---
- name: Install the .deb
  ansible.builtin.apt:
    deb: "{{ _wolfscale_package }}"
    install_recommends: false
    fail_on_autoremove: true
  register: wolfscale_deb
  when: _wolfscale_uses_apt

# The file comes from the control node, not from a repository, and has no signature.
- name: Install the RPM
  ansible.builtin.dnf:
    name: "{{ _wolfscale_package }}"
    disable_gpg_check: true
    install_weak_deps: false
  register: wolfscale_rpm
  when: not _wolfscale_uses_apt
