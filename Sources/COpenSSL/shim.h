#pragma once
#include <openssl/bio.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509.h>
#include <openssl/x509v3.h>

// What OpenSSL offers as macros, which Swift cannot call.

static inline EVP_PKEY *wolfscale_make_p256(void) { return EVP_EC_gen("P-256"); }

/// For encrypted files: nobody is asked for a password.
static inline int wolfscale_no_password(char *text, int size, int writes, void *context) {
    (void)text, (void)size, (void)writes, (void)context;
    return -1;
}

static inline EVP_PKEY *wolfscale_read_key(BIO *bio) {
    return PEM_read_bio_PrivateKey(bio, NULL, wolfscale_no_password, NULL);
}

/// Writes a name as RFC 4514 does, with letters of all languages as they are.
static inline int wolfscale_print_name(BIO *bio, const X509_NAME *name) {
    return X509_NAME_print_ex(bio, name, 0, XN_FLAG_RFC2253 & ~ASN1_STRFLGS_ESC_MSB);
}

/// Adds an extension as OpenSSL's configuration writes it. `issuer` and `subject` may be the same certificate.
static inline int wolfscale_add_extension(
    X509 *certificate, X509 *issuer, int kind, const char *value) {
    X509V3_CTX context;
    X509V3_set_ctx(&context, issuer, certificate, NULL, NULL, 0);
    X509_EXTENSION *extension = X509V3_EXT_conf_nid(NULL, &context, kind, value);
    if (!extension) return 0;
    int added = X509_add_ext(certificate, extension, -1);
    X509_EXTENSION_free(extension);
    return added;
}

/// Asks for alternative names in a signing request.
static inline int wolfscale_request_names(X509_REQ *request, const char *value) {
    X509V3_CTX context;
    X509V3_set_ctx(&context, NULL, NULL, request, NULL, 0);
    X509_EXTENSION *extension = X509V3_EXT_conf_nid(NULL, &context, NID_subject_alt_name, value);
    STACK_OF(X509_EXTENSION) *all = sk_X509_EXTENSION_new_null();
    int added = extension && all && sk_X509_EXTENSION_push(all, extension) && X509_REQ_add_extensions(request, all);
    sk_X509_EXTENSION_free(all);
    X509_EXTENSION_free(extension);
    return added;
}

/// The alternative names that a signing request asks for; NULL for none. To be freed with `wolfscale_free_names`.
static inline GENERAL_NAMES *wolfscale_requested_names(X509_REQ *request) {
    STACK_OF(X509_EXTENSION) *all = X509_REQ_get_extensions(request);
    GENERAL_NAMES *names = X509V3_get_d2i(all, NID_subject_alt_name, NULL, NULL);
    sk_X509_EXTENSION_pop_free(all, X509_EXTENSION_free);
    return names;
}

static inline int wolfscale_count_names(const GENERAL_NAMES *names) { return sk_GENERAL_NAME_num(names); }

/// The text or the address at `index`, with its kind as `GEN_DNS`; NULL for names of other forms.
static inline const ASN1_STRING *wolfscale_name(const GENERAL_NAMES *names, int index, int *kind) {
    const GENERAL_NAME *name = sk_GENERAL_NAME_value(names, index);
    *kind = name->type;
    switch (name->type) {
    case GEN_DNS: return name->d.dNSName;
    case GEN_URI: return name->d.uniformResourceIdentifier;
    case GEN_IPADD: return name->d.iPAddress;
    default: return NULL;
    }
}

/// What all connections have in common, for TLS `version` and later.
static inline int wolfscale_configure_tls(SSL_CTX *context, int version) {
    SSL_CTX_set_options(context, SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_COMPRESSION | SSL_OP_CIPHER_SERVER_PREFERENCE);
    // Some databases do not say that they would renegotiate safely. We never do it.
    SSL_CTX_set_options(context, SSL_OP_LEGACY_SERVER_CONNECT);
    // An idle connection holds no buffers, and shows only the certificates that it was given.
    SSL_CTX_set_mode(context, SSL_MODE_RELEASE_BUFFERS | SSL_MODE_NO_AUTO_CHAIN);
    // No session is resumed, so each connection's certificate is checked against what is trusted now.
    SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
    SSL_CTX_set_options(context, SSL_OP_NO_TICKET);
    return SSL_CTX_set_num_tickets(context, 0) && SSL_CTX_set_min_proto_version(context, version);
}

static inline int wolfscale_add_to_chain(SSL_CTX *context, X509 *certificate) {
    return (int)SSL_CTX_add1_chain_cert(context, certificate);
}

/// A client's first choice is usually taken. Some systems put P-384 first, which takes many times as long.
static inline int wolfscale_offer_quick_curves(SSL *ssl) {
    return (int)SSL_set1_groups_list(ssl, "X25519:P-256:P-384:P-521");
}

static inline int wolfscale_set_server_name(SSL *ssl, const char *name) {
    return (int)SSL_set_tlsext_host_name(ssl, name);
}

/// The certificates that the other side has shown, its own first; NULL after the last.
static inline X509 *wolfscale_shown_certificate(X509_STORE_CTX *check, int index) {
    return sk_X509_value(X509_STORE_CTX_get0_untrusted(check), index);
}
