CREATE TABLE shedlock (name varchar(64) PRIMARY KEY, lock_until timestamp, locked_at timestamp, locked_by varchar(255));
CREATE TABLE invoices (id varchar(100) PRIMARY KEY, amount int NOT NULL, status varchar(20));
CREATE TABLE fees (amount varchar(100) NOT NULL);

INSERT INTO invoices (id, amount) VALUES ('B-1042', 100);
INSERT INTO fees VALUES ('${amount}');
