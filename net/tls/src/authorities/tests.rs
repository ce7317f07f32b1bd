use std::fs;
use std::os::unix::fs::PermissionsExt;

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PublicKeyData, date_time_ymd,
};

use super::*;
use crate::certificate::tests::{Draft, cn};
use crate::connection::pair::shake;
use crate::{ClientCertificates, client_config, member_config, server_config};

const CA: IsCa = IsCa::Ca(BasicConstraints::Unconstrained);

/// A key with its certificate for the host `host`.
struct Holder {
    params: CertificateParams,
    key: KeyPair,
    der: Vec<u8>,
}

impl Holder {
    /// Without an issuer it is self-signed.
    fn new(name: &str, issuer: Option<&Holder>, change: impl FnOnce(&mut CertificateParams)) -> Holder {
        let (mut params, key) =
            (CertificateParams::new(["host".to_owned()]).unwrap(), KeyPair::generate().unwrap());
        params.distinguished_name.push(DnType::CommonName, name);
        change(&mut params);
        let (by, signer) = issuer.map_or((&params, &key), |issuer| (&issuer.params, &issuer.key));
        let der = params.signed_by(&key, &Issuer::from_params(by, signer)).unwrap().der().to_vec();
        Holder { params, key, der }
    }

    fn authority(name: &str) -> Holder {
        Holder::new(name, None, |params| params.is_ca = CA)
    }

    fn issue(&self, name: &str) -> Holder {
        Holder::new(name, Some(self), |_| ())
    }

    fn of_version_1(name: &str, issuer: &str) -> Holder {
        let (holder, mut draft) = (Holder::authority(name), Draft::new());
        (draft.subject, draft.issuer, draft.key) =
            (cn(name), cn(issuer), holder.key.subject_public_key_info());
        Holder { der: draft.der(), ..holder }
    }

    fn identity(&self, chain: &[&Holder]) -> Identity {
        let file = saved(&[&[self], chain].concat(), &self.key.serialize_pem());
        Files::default().identity(file.path(), file.path()).unwrap()
    }
}

fn saved(holders: &[&Holder], key: &str) -> tempfile::NamedTempFile {
    let block = |holder: &&Holder| pem::encode(&pem::Pem::new("CERTIFICATE", holder.der.clone()));
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, holders.iter().map(block).collect::<String>() + key).unwrap();
    fs::set_permissions(&file, fs::Permissions::from_mode(0o600)).unwrap();
    file
}

fn bundle(holders: &[&Holder], own: Option<&Identity>) -> Authorities {
    Files::default().authorities_for(saved(holders, "").path(), own).unwrap()
}

/// Whether a chain is trusted: as a client's, a server's and a member's, and in a review. All must agree.
fn trusts(trusted: &Authorities, shown: &Identity) -> bool {
    let root = Holder::authority("elsewhere");
    let (own, theirs) = (root.issue("own").identity(&[]), bundle(&[&root], None));
    let as_client = |asked| shake(client_config(&theirs, Some(shown)), server_config(&own, asked)).is_ok();
    let as_server = |client| shake(client, server_config(shown, ClientCertificates::Ignored)).is_ok();
    let verdicts = [
        as_client(ClientCertificates::Required(trusted)),
        as_client(ClientCertificates::Optional(trusted)),
        as_server(client_config(trusted, None)),
        as_server(member_config(trusted, &own)),
        trusted.verify_client(shown.chain(), unix_now()).is_ok(),
        theirs.and(trusted).verify_client(shown.chain(), unix_now()).is_ok(),
    ];
    assert!(verdicts.iter().all(|verdict| *verdict == verdicts[0]), "{verdicts:?}");
    verdicts[0]
}

/// Certificates of all kinds that are no authority, each named `leaf`.
fn leaves(root: &Holder) -> Vec<Holder> {
    let kinds = [
        (IsCa::NoCa, vec![]),
        (IsCa::ExplicitNoCa, vec![]),
        (IsCa::ExplicitNoCa, vec![KeyUsagePurpose::KeyCertSign]),
        (CA, vec![KeyUsagePurpose::DigitalSignature, KeyUsagePurpose::CrlSign]),
    ];
    let self_signed = |kind| Holder::new("leaf", None, |params| (params.is_ca, params.key_usages) = kind);
    kinds
        .map(self_signed)
        .into_iter()
        .chain([root.issue("leaf"), Holder::of_version_1("leaf", "root")])
        .collect()
}

#[test]
fn what_is_no_authority_signs_nothing_and_is_warned_of() {
    let root = Holder::authority("root");
    let own = root.issue("node").identity(&[]);
    for (kind, leaf) in leaves(&root).iter().enumerate() {
        let middle = Holder::new("middle", Some(leaf), |params| params.is_ca = CA);
        let signed = [
            leaf.issue("ops").identity(&[]),
            leaf.issue("ops").identity(&[leaf]),
            leaf.issue("leaf").identity(&[leaf]),
            middle.issue("ops").identity(&[&middle, leaf]),
        ];
        let (alone, beside) = (bundle(&[leaf], None), bundle(&[&root, leaf], Some(&own)));
        assert!(!signed.iter().any(|shown| trusts(&alone, shown) || trusts(&beside, shown)), "kind {kind}");
        assert!(trusts(&beside, &own), "kind {kind}");
        let [warning] = beside.warnings() else { panic!("kind {kind}: {:?}", beside.warnings()) };
        assert!(
            warning.to_string().contains("certificate 2 (") && warning.to_string().contains("is not a CA"),
            "{warning}"
        );
    }
}

#[test]
fn a_self_signed_certificate_among_them_stands_for_exactly_itself() {
    let (root, pinned) = (Holder::authority("root"), Holder::new("reports", None, |_| ()));
    let own = pinned.identity(&[]);
    let (with, without) = (bundle(&[&root, &pinned], Some(&own)), bundle(&[&root], None));
    assert!(trusts(&with, &own) && trusts(&bundle(&[&pinned], None), &own) && !trusts(&without, &own));
    assert!(with.include(&without) && with.include(&with) && !without.include(&with));
    assert!(!trusts(&with, &pinned.issue("ops").identity(&[])));

    let mut params = pinned.params.clone();
    params.subject_alt_names =
        CertificateParams::new(["host".to_owned(), "ops".to_owned()]).unwrap().subject_alt_names;
    let renamed = Holder { der: params.self_signed(&pinned.key).unwrap().der().to_vec(), ..pinned };
    assert!(!trusts(&with, &renamed.identity(&[])), "the same key and subject, with one more name");

    let ended = Holder::new("ended", None, |params| params.not_after = date_time_ymd(2001, 1, 1));
    let purpose = vec![ExtendedKeyUsagePurpose::CodeSigning];
    let unfit = Holder::new("unfit", None, |params| params.extended_key_usages = purpose);
    assert!([ended, unfit].iter().all(|one| !trusts(&bundle(&[one], None), &one.identity(&[]))));

    let elsewhere = Holder::new("elsewhere", None, |params| params.subject_alt_names.clear());
    let server = server_config(&elsewhere.identity(&[]), ClientCertificates::Ignored);
    assert!(shake(client_config(&bundle(&[&elsewhere], None), None), server).is_err(), "another host");
}

#[test]
fn the_issuer_of_the_certificate_in_use_stays_an_authority() {
    for (kind, issuer) in leaves(&Holder::authority("root")).iter().enumerate() {
        let ended = Holder::new("ended", Some(issuer), |params| params.not_after = date_time_ymd(2001, 1, 1));
        let namesake = Holder::new("leaf", None, |_| ());
        for own in [issuer.issue("node"), ended] {
            let trusted = bundle(&[issuer, &namesake], Some(&own.identity(&[])));
            assert!(trusts(&trusted, &issuer.issue("peer").identity(&[])), "kind {kind}");
            assert!(!trusts(&trusted, &namesake.issue("ops").identity(&[])), "kind {kind}");
            assert!(
                trusted.warnings()[0].to_string().contains("it issued the certificate in use"),
                "kind {kind}"
            );
        }
    }
}

#[test]
fn authorities_sign_and_only_a_root_of_version_1_is_warned_of() {
    let root = Holder::authority("root");
    let usage = vec![KeyUsagePurpose::KeyCertSign];
    let middle = Holder::new("middle", Some(&root), |params| (params.is_ca, params.key_usages) = (CA, usage));
    for (authority, warnings) in [(root, 0), (middle, 0), (Holder::of_version_1("old", "old"), 1)] {
        let trusted = bundle(&[&authority], None);
        assert!(trusts(&trusted, &authority.issue("ops").identity(&[])));
        assert_eq!(trusted.warnings().len(), warnings);
    }
}
