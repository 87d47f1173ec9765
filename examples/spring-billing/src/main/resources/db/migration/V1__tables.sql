CREATE TABLE invoices (
    id     text PRIMARY KEY,
    amount bigint NOT NULL
);

CREATE TABLE charges (
    id         bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    invoice_id text NOT NULL REFERENCES invoices,
    amount     bigint NOT NULL,
    note       text,
    billed     boolean NOT NULL DEFAULT false
);

INSERT INTO invoices VALUES ('B-1042', 100);
INSERT INTO charges (invoice_id, amount) VALUES ('B-1042', 5);
