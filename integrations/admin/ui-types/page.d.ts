// What the web UI builds from the responses in `responses.d.ts`, and passes between its modules.

declare namespace Ui {
  /** A cause, with the protocols that withhold the instance because of it. */
  interface Cause extends Omit<Api.Cause, "Remedy"> {
    /** Absent if only the summary of the cause is known. */
    Remedy?: string;
    from: string[];
  }

  /** A check, from an explanation or from the details of an instance. */
  type CheckState = Api.ExplainedCheck | Api.OwnedCheck;

  /** A row in the table of instances. */
  interface Row extends Api.InstanceRow {
    /** Present from the start only for an instance that its agent has not yet synced to the catalog. */
    Causes?: Cause[];
    /** The cached key for sorting. */
    name?: string;
    /** The cached text for searching. */
    text?: string;
  }

  /** The row whose details are shown. */
  interface OpenRow extends Row {
    Causes: Cause[];
  }

  /** The explanation of a service or a node, joined with all its instances. */
  interface Why extends Api.Explanation {
    Rows: Row[];
    More: number;
    Registration?: Api.CheckedNode;
  }

  /** A token, a policy or a role. It is empty while it is being created. */
  type AclObject = Partial<Api.Token & Api.Policy & Api.Role & { ExpirationTTL: string }>;

  /** What the editor of an ACL object knows besides that object. */
  interface AclLists {
    tokens: Api.Token[];
    policies: Api.Policy[];
    roles: Api.Role[];
    datacenter: string;
  }
}
